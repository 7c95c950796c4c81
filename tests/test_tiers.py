"""The markers select the cases that they name, and the tests of every invariant and every past loss of data stay in CI."""

import re
import subprocess
import sys

import pytest
import tiers
from removed_plugins import REMOVABLE, is_in_folder_of_absent_plugin

NAMES = ["test_a", "test_ab", *(f"test_b[{seed}]" for seed in range(6)), "TestC::test_d[x-1]", "TestC::test_d[y-1]"]


def test_every_marker_for_cases_matches_a_case(pytestconfig):
    """Judge the files that this run has collected, which in packaging/check are all files."""
    assert pytestconfig.stash[tiers.STALE_MARKERS] == [], "remove or correct these markers"


def test_the_table_names_only_files_and_folders_that_exist():
    table = tiers.Table.load()
    paths = [tiers.TESTS / name for name in (*table.slow_folders, *table.start_first)]
    assert [path for path in paths if not (path.exists() or is_in_folder_of_absent_plugin(path))] == []


@pytest.mark.parametrize(
    ("pattern", "spared_count", "selected"),
    [
        ("*", 0, NAMES),
        ("test_a", 0, ["test_a"]),
        ("test_a*", 0, ["test_a", "test_ab"]),
        ("test_b[3]", 0, ["test_b[3]"]),
        ("test_b", 2, ["test_b[0]", "test_b[2]", "test_b[3]", "test_b[5]"]),
        ("test_b", 7, []),
        ("TestC", 1, ["TestC::test_d[y-1]"]),
        ("*[x-*]", 0, ["TestC::test_d[x-1]"]),
    ],
)
def test_a_pattern_selects_the_tests_that_it_names(pattern, spared_count, selected):
    matching = [name for name in NAMES if tiers.matches(pattern, name)]
    assert tiers.without_spared(matching, spared_count) == selected


@pytest.mark.slow_cases("*[marked]")
@pytest.mark.parametrize("case", ["marked", "plain"])
def test_a_marker_for_cases_changes_the_tier_of_those_cases_alone(request, case):
    assert tiers.tier_of(request.node) == {"marked": "slow", "plain": "quick"}[case]


def items_below(heading, page):
    """Return the items of every list that has this heading in a page of the repository, each as one line."""
    sections = re.findall(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", (tiers.TESTS.parent / page).read_text(), re.M | re.S)
    return [" ".join(item.split()) for section in sections for item in re.split(r"^- ", section, flags=re.M)[1:]]


@pytest.mark.parametrize(
    ("kind", "heading", "page"),
    [
        ("invariant", "Invariants", "ralnode/docs/architecture.md"),
        ("loss", "Fixed: loss of data", "packaging/CHANGELOG.md"),
    ],
)
def test_every_invariant_and_every_past_loss_of_data_names_its_tests(kind, heading, page):
    texts = tuple(each.text for each in tiers.Table.load().promises if each.kind == kind and each.text and each.tests)
    items = items_below(heading, page)
    assert len(items) >= 10, f"{page} has lost its list"
    assert [item for item in items if not item.startswith(texts)] == [], f"give each a [[{kind}]] in tests/tiers.toml"


@pytest.mark.slow
@pytest.mark.needs_plugin(*REMOVABLE)
def test_the_tests_of_invariants_and_past_losses_exist_and_run_in_ci():
    """Ask pytest what CI selects, so that markers in the tests' own files count too."""
    promises = tiers.Table.load().promises
    paths = {tiers.TESTS / line.partition("::")[0] for promise in promises for line in promise.tests}
    command = [sys.executable, "-m", "pytest", "--collect-only", "--tier=quick", "--tier=slow", *sorted(paths)]
    done = subprocess.run(command, cwd=tiers.TESTS.parent, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    ci_tests = re.findall(r"^tests/(.+::.+)", done.stdout, re.M)
    unguarded = [line for promise in promises for line in promise.unguarded_lines(ci_tests)]
    assert unguarded == [], "these tests have gone, or are in the release tier"


def test_a_promise_needs_a_case_of_each_of_its_lines():
    lines = ["a.py", "a.py::test_b", "a.py::test_c", "b.py", "b.py::test_b"]
    promise = tiers.Promise("loss", "An example.", lines)
    assert promise.unguarded_lines(["a.py::test_b[1]", "a.py::test_cd"]) == lines[2:]
