"""packaging/check runs the right steps for each mode, and hides no failure. The programs that it calls are stand-ins."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from harness import release_parts

ROOT = Path(__file__).parents[2]
STAND_IN = """#!/bin/sh
echo "$0 $*${RALNODE_SYSTEMD_PART:-}${RALNODE_SUITE:+ $RALNODE_SUITE}${RALNODE_FROZEN:+ (frozen)}" >>calls
for word; do
    case $word in *.xml) echo "<testsuite>$CASES</testsuite>" >"$word" ;; esac
done
case "$0 $*" in
'packaging/build ') mkdir -p dist && echo program >dist/ralnode ;;
'packaging/build --arch arm64') mkdir -p dist/arm64 && echo program >dist/arm64/ralnode ;;
esac
case "$0 $*" in *$FAILING*) echo "the stand-in fails" && eval "$MEANWHILE" && exit "$CODE" ;; esac
"""
PROGRAMS = [
    *(f".venv{suffix}/bin/python" for suffix in ("", "-3.14", "-3.15")),
    *(f".venv/bin/{name}" for name in ("ruff", "lint-imports", "mypy")),
    *(f"packaging/{name}" for name in ("build", "deb", "install", "support/as-user")),
    *(f"tests/system/{name}" for name in ("deb-test", "systemd-test")),
]
TOOLS = """
uname() { echo x86_64; }
id() { echo "${USER_ID:-0}"; }
python_of() { echo python; }
install_packages() { packaging/install "$1"; }
install_basic_tools() { packaging/install basic; }
install_ci_tools() { packaging/install ci; }
install_release_tools() { packaging/install release; }
install_qemu() { packaging/install qemu; }
install_s3_peer() { packaging/install s3-peer; }
install_mount_peers() { packaging/install mount-peers; }
"""
PYTHON = f"""
require_python() {{ echo {sys.executable}; }}
prepare_environment() {{ :; }}
"""
FEW_PARTS = """
part = [
    { names = ["simulator"], about = "", needs = [], tests = ["sim"] },
    { names = ["deb-trixie"], about = "", needs = [] },
]
"""


@pytest.fixture
def check(tmp_path):
    """Return a function that runs the script, and gives its result and the lines of the calls that it made."""
    for name in PROGRAMS:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(STAND_IN)
        (tmp_path / name).chmod(0o755)
    (tmp_path / "packaging/support/python.sh").write_text(PYTHON)
    (tmp_path / "packaging/support/tools.sh").write_text(TOOLS)
    for name in ("check", "support/parts.sh", "support/parts.py", "support/parts.toml"):
        shutil.copy(ROOT / "packaging" / name, tmp_path / "packaging" / name)

    def run(*arguments, failing="nothing fails", code=1, **variables):
        (tmp_path / "calls").write_text("")
        environment = {"PATH": "/usr/bin:/bin", "HOME": str(tmp_path / "home"), "FAILING": failing, "CODE": str(code)}
        environment |= {"CASES": "<testcase/>", **variables}
        command = ["sh", tmp_path / "packaging/check", *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        return done, (tmp_path / "calls").read_text()

    return run


@pytest.fixture
def commit(check, tmp_path):
    """Make the folder a repository with a table of two parts. Return a function that commits, and gives the short hash."""
    (tmp_path / "packaging/support/parts.toml").write_text(FEW_PARTS)
    (tmp_path / ".gitignore").write_text("calls\nbuild/\ndist/\nhome/\n")

    def git(*arguments):
        environment = {"PATH": "/usr/bin:/bin", "GIT_CONFIG_NOSYSTEM": "1"}
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments]
        return subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)

    def run():
        git("add", "--all")
        git("commit", "--allow-empty", "--message", "a change")
        return git("rev-parse", "HEAD")[:8]

    git("init", "--quiet")
    run()
    return run


def summary_of(part, done):
    """Return what the summary at the end of a run says about a part, as one line."""
    return " ".join(re.search(rf"^{part} (.*\n(    .*\n)*)", done.stdout, re.M)[1].split())


@pytest.mark.slow
def test_the_benchmarks_get_the_programs_that_they_are_compared_with(check):
    done, calls = check("--release", "--part", "benchmarks")
    assert done.returncode == 0
    assert calls.index("install s3-peer") < calls.index("install mount-peers") < calls.index("--part=benchmarks")


def test_the_quick_check_installs_nothing_and_keeps_its_times(check, tmp_path):
    done, calls = check("-x")
    assert done.returncode == 0
    assert "tests.xml -x\n" in calls
    assert "packaging/" not in calls and "tests/system/" not in calls
    assert (tmp_path / "build/check/latest/steps.txt").read_text().count("passed") == 3


def test_root_lets_an_ordinary_user_run_the_quick_tier_of_ci_and_runs_the_slow_tier_itself(check):
    assert re.findall(r"as-user .*--tier (\w+)", check("--all")[1]) == ["quick"]
    assert "as-user" not in check("--all", USER_ID="1000")[1]


def test_the_output_of_ci_ends_with_the_reason_why_a_step_in_the_background_failed(check):
    done, _ = check("--all", failing="systemd-test")
    assert "the stand-in fails" in done.stdout.partition("== times")[2]


def test_a_path_runs_all_its_tests(check):
    assert "tests.xml tests/sim\n" in check("tests/sim")[1]


@pytest.mark.release(reason="it concerns only the release check, and CI runs some parts in the same way")
def test_the_release_check_runs_every_test_and_every_other_step(check):
    done, calls = check("--release")
    assert done.returncode == 0
    assert sorted(re.findall(r"--part=(\S+)", calls)) == sorted(release_parts.NAMES)
    assert not re.search(r"--part=.*--tier|--fork-commands|--headless-shell", calls)
    from_source = {name for name in release_parts.NAMES if f"--part={name} (frozen)" not in calls}
    assert from_source == {"quick", "simulator", "lived-in", *release_parts.numbered("sweep")}
    for step in ("mypy", "lint-imports", "packaging/build \n", "--arch arm64", "deb-test bookworm", "deb-test trixie"):
        assert calls.count(step) == 1, step
    assert len(set(re.findall(r"venv-3\.\d+", calls))) == 1  # the other version runs all other parts
    systemd_parts = re.search(r"^'' \| (.*)\) ;;", (ROOT / "tests/system/systemd-test").read_text(), re.M)[1].split(
        " | "
    )
    assert set(re.findall(r"systemd-test (\w+)", calls)) == set(systemd_parts)
    assert "systemd-test readme bookworm" in calls and "systemd-test readme trixie" in calls


@pytest.mark.slow
def test_the_release_check_has_all_parts_of_the_tests_and_ci_runs_what_release_only_leaves_out(check):
    def chosen(mode):
        command = [sys.executable, ROOT / "packaging/support/parts.py", "choose", mode, "", ""]
        lines = subprocess.check_output(command, env={"RALNODE_CHECK_RECORD": "/dev/null"}, text=True).split()
        return {line.partition(":")[0] for line in lines}

    assert chosen("release") >= set(release_parts.NAMES)
    assert chosen("release") - chosen("release-only") == {"style", "build", "quick", "deb-bookworm"}
    assert "--part=simulator --tier release" in check("--release-only", "--part", "simulator")[1]
    _, ci = check("--all")
    for step in ("mypy", "packaging/build \n", "--tier quick\n", "--tier slow", "deb-test bookworm", "install ci"):
        assert step in ci
    assert re.findall(r"systemd-test (.*)", ci) == ["readme"]
    assert not re.search(r"install release|arm64|venv-3|trixie", ci)


def test_the_list_of_parts_sets_nothing_up(check, tmp_path):
    done, calls = check("--release", "--list")
    assert (done.returncode, calls) == (0, "")
    assert summary_of("sweep-6", done) == "due never a share of the error sweep"
    assert not (tmp_path / "build").exists()


@pytest.mark.slow
def test_a_part_does_only_its_own_set_up(check):
    _, calls = check("--release", "--part", "sweep-2")
    assert [line.split()[-1] for line in calls.splitlines() if "check_times" not in line] == ["basic", "--part=sweep-2"]


@pytest.mark.slow
@pytest.mark.release(reason="it concerns only the release check")
def test_a_build_is_reused_until_a_source_or_a_built_file_changes(check, tmp_path):
    def builds(part="deb-trixie", **options):
        return "packaging/build" in check("--release", f"--part={part}", **options)[1]

    (tmp_path / "packaging/source").write_text("a source")
    assert builds()
    assert not builds()
    (tmp_path / "packaging/source").unlink()
    assert builds()
    (tmp_path / "dist/ralnode").write_text("another program")
    assert builds()
    assert builds("build", failing="make_image")
    assert builds()


@pytest.mark.slow
def test_a_failed_set_up_fails_each_part_that_needs_it_and_is_tried_once(check):
    done, calls = check("--release", "--part=node", "--part=simulator", "--part=deb-trixie", failing="packaging/build")
    assert (done.returncode, done.stderr.splitlines()[-1]) == (1, "FAILED: node, deb-trixie")
    assert re.findall(r"packaging/build|--part=\w+|deb-test", calls) == ["packaging/build", "--part=simulator"]


@pytest.mark.slow
def test_a_pass_is_recorded_with_its_commit_and_outlives_the_reports(check, commit, tmp_path):
    first = commit()
    on_demand = '<testcase/><testcase><skipped message="more nodes run on demand"/></testcase>'
    done, _ = check("--release", "-n", "6", "-x", "--tb=short", CASES=on_demand, RALNODE_DEBIAN_MIRROR="mirror")
    assert f"2 of 2 parts have passed on {first}." in done.stdout
    shutil.rmtree(tmp_path / "build")
    commit()
    assert re.fullmatch(rf"due {first} \d+\.\d min", summary_of("simulator", check("--release", "--list")[0]))
    assert summary_of("simulator", check("--release", "--list", "--since", first)[0]).startswith("done")


@pytest.mark.slow
@pytest.mark.release_cases(spare=3)
@pytest.mark.parametrize(
    ("arguments", "settings", "verdict"),
    [
        ("--release", {"failing": "pytest"}, "FAILED on"),
        ("--release", {"failing": "pytest", "code": 77}, "skipped on"),
        ("--release", {"failing": "pytest", "code": 5, "CASES": ""}, "no test was selected"),
        ("--release", {"CASES": '<testcase/><testcase><skipped message="no cc"/></testcase>'}, "because: no cc"),
        ("--release", {"RALNODE_SIM_SEEDS": "1"}, "with RALNODE_SIM_SEEDS set"),
        ("--release", {"PYTEST_ADDOPTS": "--lf"}, "with PYTEST_ADDOPTS set"),
        ("--release", {"failing": "pytest", "code": 0, "MEANWHILE": "touch new"}, "the checkout changed meanwhile"),
        ("--release -n 2 -k rare", {}, "with the options -n 2 -k rare"),
        ("--release --without-plugin watch", {}, "with the options --without-plugin watch"),
        ("--release-only", {}, "only the release tier"),
    ],
)
def test_a_run_that_proves_less_than_the_whole_part_is_no_pass(check, commit, arguments, settings, verdict):
    summary = summary_of("simulator", check(*arguments.split(), "--part", "simulator", **settings)[0])
    assert summary.startswith("due never then") and verdict in summary


@pytest.mark.slow
def test_uncommitted_changes_neither_earn_nor_inherit_a_pass(check, commit, tmp_path):
    check("--release", "--part", "deb-trixie")
    (tmp_path / "new").touch()
    done, calls = check("--release", "--continue")
    assert "deb-test" in calls
    assert "will not count as a pass (with uncommitted changes)" in done.stderr
    (tmp_path / "new").unlink()
    summary = summary_of("simulator", check("--release", "--list")[0])
    assert summary.startswith("due never then not counted") and "uncommitted changes" in summary


@pytest.mark.slow
@pytest.mark.release(reason="it concerns only the release check")
def test_a_later_failure_shows_until_the_whole_part_passes_again(check, commit):
    first = commit()
    check("--release")
    check("--release", "--part", "simulator", failing="pytest")
    summary = summary_of("simulator", check("--release", "--part", "simulator", "-k", "rare")[0])
    assert summary.startswith(f"due {first}") and f"then FAILED on {first}" in summary
    done, calls = check("--release", "--continue")
    assert "--part=simulator" in calls and "deb-test" not in calls
    assert "then" not in summary_of("simulator", done)


@pytest.mark.slow
@pytest.mark.parametrize("signal", ["INT", "KILL"])
@pytest.mark.release(reason="it concerns only the release check")
def test_an_interrupted_run_continues_with_the_part_that_it_was_in(check, commit, signal):
    first = commit()
    pid_of_check = "$(readlink build/check/latest | sed 's/.*-//')"
    check("--release", failing="deb-test", code=0, MEANWHILE=f"kill -s {signal} {pid_of_check}")
    summary = summary_of("deb-trixie", check("--release", "--list")[0])
    assert summary == f"due never then interrupted or still running on {first}"
    done, calls = check("--release", "--continue")
    assert (done.returncode, calls) == (0, "tests/system/deb-test trixie\n")


@pytest.mark.slow
@pytest.mark.release(reason="it concerns only the release check")
def test_after_a_mend_earlier_passes_count_only_from_the_named_commit_on(check, commit):
    first = commit()
    check("--release", failing="deb-test")
    second = commit()
    assert check("--release", "--continue", "--since", first)[1] == "tests/system/deb-test trixie\n"
    calls = check("--release", "--continue", "--since", second)[1]
    assert "--part=simulator" in calls and "deb-test" not in calls


def test_a_mistyped_option_runs_no_part_and_records_no_failure(check, tmp_path):
    done, calls = check("--release", "--contineu", failing="--contineu", code=4)
    assert (done.returncode, len(calls.splitlines())) == (64, 1)
    assert not (tmp_path / "home").exists()


def test_the_help_runs_nothing(check):
    done, calls = check("--release", "--help")
    assert (done.returncode, calls) == (0, "")
    assert "--part NAME" in done.stdout


def test_a_relative_record_lies_in_the_folder_of_the_caller(check):
    done, _ = check("--release", "--list", RALNODE_CHECK_RECORD="no-such-record")
    assert f"The record is {Path.cwd()}/no-such-record" in done.stdout


def test_an_unreadable_record_is_named(check, tmp_path):
    done, _ = check("--release", "--list", RALNODE_CHECK_RECORD=str(tmp_path))
    assert done.returncode == 64 and f"cannot read the record {tmp_path}" in done.stderr


def test_a_damaged_record_is_named(check, tmp_path):
    (tmp_path / "record").write_text('{"part": "sim')
    done, _ = check("--release", "--list", RALNODE_CHECK_RECORD=str(tmp_path / "record"))
    assert done.returncode == 64 and "line 1 of" in done.stderr


@pytest.mark.parametrize(
    ("failing", "step"),
    [("mypy", "types"), ("packaging/build", "build"), ("quick.xml", "quick tests"), ("slow.xml", "slow tests"),
     ("deb-test", "package"), ("systemd-test", "readme")],
)  # fmt: skip
def test_a_failed_step_is_shown_and_fails_ci_after_the_other_steps(check, failing, step):
    done, calls = check("--all", failing=failing)
    assert (done.returncode, done.stderr) == (1, f"FAILED: {step}\n")
    assert "the stand-in fails" in done.stdout
    assert "slow.xml" in calls and "deb-test" in calls


@pytest.mark.parametrize("failing", ["ruff check", "ruff format", "lint-imports", "mypy", "tests.xml"])
def test_a_failed_step_fails_the_quick_check(check, failing):
    assert check(failing=failing, code=3)[0].returncode == 3


def test_a_step_that_cannot_run_is_named(check):
    done, _ = check("--all", failing="deb-test", code=77)
    assert done.returncode == 0
    assert "could not run here: package" in done.stdout


def test_an_option_must_select_a_test_in_some_run_but_not_in_each(check):
    assert check("--all", "-k", "rare", failing="quick.xml", code=5)[0].returncode == 0
    done, _ = check("--all", "-k", "none", failing=".xml", code=5)
    assert (done.returncode, done.stderr) == (1, "FAILED: no test was selected\n")


@pytest.mark.parametrize(
    "arguments",
    ["--all --release", "--release tests/sim", "tests/sim --all", "--all --part quick", "--continue", "--release --part",
     "--release --part none", "--release --part --list", "--release-only --part quick", "--release --list --part quick",
     "--release --since HEAD", "--release style", "--release --continue --since none"],
)  # fmt: skip
def test_contradicting_arguments_are_refused(check, arguments):
    done, calls = check(*arguments.split())
    assert (done.returncode, calls) == (64, "")


def test_ci_runs_a_command_that_the_readme_names():
    command = (ROOT / ".ci/run").read_text().splitlines()[-1].removeprefix("exec ")
    assert command in (ROOT / "README.md").read_text()


def test_the_times_of_a_report_are_summed_by_file_and_function_and_its_failures_come_last(tmp_path):
    cpu = '<properties><property name="cpu_seconds" value="0.5"/></properties>'
    (tmp_path / "slow.xml").write_text(
        f'<testsuite><testcase classname="tests.sim.test_a.TestB" name="test_c[1]" time="2">{cpu}</testcase>'
        f'<testcase classname="tests.sim.test_a.TestB" name="test_c[2]" time="3">{cpu}</testcase>'
        '<testcase classname="tests.sim.test_a" name="test_d" time="1"><error message="no node"/></testcase></testsuite>'
    )
    command = [sys.executable, ROOT / "packaging/support/check_times.py", tmp_path, "--count", "1"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    assert [line.split() for line in lines[2:]] == [
        ["6.0", "1.0", "3", "slow.xml"],
        ["6.0", "1.0", "3", "sim/test_a.py"],
        ["5.0", "1.0", "2", "sim/test_a.py::TestB::test_c"],
        ["failed:", "sim/test_a.py::test_d:", "no", "node"],
    ]
