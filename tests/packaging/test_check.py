"""packaging/check runs the right steps for each mode, and hides no failure. The programs that it calls are stand-ins."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
STAND_IN = """#!/bin/sh
[ "${1:-}" != --version ] || exec echo 'Python 3.11.7'
echo "$0 $*${RALNODE_SYSTEMD_PART:-}" >>calls
case "$0 $*" in *$FAILING*) echo "the stand-in fails" && exit "$CODE" ;; esac
"""
PROGRAMS = [
    *(f".venv{suffix}/bin/python" for suffix in ("", "-3.12", "-3.13", "-3.14")),
    *(f".venv/bin/{name}" for name in ("ruff", "lint-imports", "mypy")),
    *(f"packaging/{name}" for name in ("build", "deb", "deb-test", "systemd-test", "install")),
]
TOOLS = """
uname() { echo x86_64; }
python_of() { echo python; }
install_basic_tools() { packaging/install basic; }
install_ci_tools() { packaging/install ci; }
install_release_tools() { packaging/install release; }
"""


@pytest.fixture
def check(tmp_path):
    """Return a function that runs the script, and gives its result and the lines of the calls that it made."""
    for name in PROGRAMS:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(STAND_IN)
        (tmp_path / name).chmod(0o755)
    (tmp_path / "packaging/python.sh").write_text("prepare_environment() { :; }; prepare_build_environment() { :; }")
    (tmp_path / "packaging/tools.sh").write_text(TOOLS)
    shutil.copy(ROOT / "packaging/check", tmp_path / "packaging")

    def run(*arguments, failing="nothing fails", code=1):
        (tmp_path / "calls").write_text("")
        environment = {"PATH": "/usr/bin:/bin", "FAILING": failing, "CODE": str(code)}
        command = ["sh", tmp_path / "packaging/check", *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        return done, (tmp_path / "calls").read_text()

    return run


def test_the_quick_check_installs_nothing_and_keeps_its_times(check, tmp_path):
    done, calls = check("-x")
    assert done.returncode == 0
    assert "tests.xml -m not slow -x\n" in calls
    assert "packaging/" not in calls
    assert (tmp_path / "build/check/latest/steps.txt").read_text().count("passed") == 3


def test_a_path_runs_all_its_tests(check):
    assert "tests.xml tests/sim\n" in check("tests/sim")[1]


def test_ci_and_what_it_leaves_out_add_up_to_the_release_check(check):
    parts = ["quick.xml", "slow.xml --tier slow", "--tier release", "3.12/", "3.13/", "--arch arm64"]
    everything, ci, rest = (check(mode)[1] for mode in ("--release", "--all", "--release-only"))
    for part in parts:
        assert part in everything
        assert (part in ci) != (part in rest), part
    assert "deb-test \n" in everything and "deb-test bookworm" in ci and "deb-test trixie" in rest
    assert "systemd-test readme\n" in ci and "systemd-test \n" not in ci
    assert "systemd-test \n" in everything and "systemd-test \n" in rest
    assert "3.14/" in everything and "3.14/" not in ci
    assert "install ci" in ci and "install release" not in ci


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
    done, _ = check("--all", "-k", "none", failing="--junitxml", code=5)
    assert (done.returncode, done.stderr) == (1, "FAILED: no test was selected\n")


@pytest.mark.parametrize("arguments", [("--all", "--release"), ("--release", "tests/sim"), ("tests/sim", "--all")])
def test_contradicting_arguments_are_refused(check, arguments):
    done, calls = check(*arguments)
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
    command = [sys.executable, ROOT / "packaging/check_times.py", tmp_path, "--count", "1"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    assert [line.split() for line in lines[2:]] == [
        ["6.0", "1.0", "3", "slow.xml"],
        ["6.0", "1.0", "3", "sim/test_a.py"],
        ["5.0", "1.0", "2", "sim/test_a.py::TestB::test_c"],
        ["failed:", "sim/test_a.py::test_d:", "no", "node"],
    ]
