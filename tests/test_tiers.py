"""The table in tiers.toml selects the tests that it names, and names only tests that exist."""

from types import SimpleNamespace

import pytest
import tiers

NAMES = ["test_a", "test_ab", *(f"test_b[{seed}]" for seed in range(6)), "TestC::test_d[x-1]", "TestC::test_d[y-1]"]


def test_no_line_of_the_table_is_stale(pytestconfig):
    """Judge the lines about the files that this run has collected, which in packaging/check are all files."""
    assert pytestconfig.stash[tiers.STALE_LINES] == [], "remove or correct these lines of tests/tiers.toml"


@pytest.mark.parametrize(
    ("name", "cases_spared", "selected"),
    [
        ("", 0, NAMES),
        ("test_a", 0, ["test_a"]),
        ("test_a*", 0, ["test_a", "test_ab"]),
        ("test_b[3]", 0, ["test_b[3]"]),
        ("test_b", 2, ["test_b[0]", "test_b[2]", "test_b[3]", "test_b[5]"]),
        ("test_b", 7, []),
        ("TestC", 1, ["TestC::test_d[y-1]"]),
        ("TestC::test_d[x-*]", 0, ["TestC::test_d[x-1]"]),
    ],
)
def test_a_line_selects_the_tests_that_it_names(name, cases_spared, selected):
    assert tiers.Entry("slow", "test_x.py", name, cases_spared).select(NAMES) == selected


def test_lines_that_name_no_file_or_no_test_are_stale():
    table = tiers.Table.parse("""
        start_first = ["test_gone.py"]
        [[slow]]
        reason = "An example."
        tests = ["test_tiers.py::test_a", "test_tiers.py::test_renamed", "gone", "test_tidy.py::test_not_collected"]
    """)
    markers = []
    item = SimpleNamespace(
        path=tiers.TESTS / "test_tiers.py",
        nodeid="tests/test_tiers.py::test_a",
        add_marker=markers.append,
        get_closest_marker=lambda name: None,
    )
    assert table.mark([item], ["tests"]) == ["test_gone.py", "test_tiers.py::test_renamed", "gone"]
    assert markers == ["slow"]
    assert table.mark([item], [item.nodeid]) == ["test_gone.py", "gone"]


@pytest.mark.parametrize("text", ['[[slow]]\ntests = ["sim"]', '[[never]]\nreason = "Why."\ntests = ["sim"]'])
def test_a_group_needs_a_known_marker_and_a_reason(text):
    with pytest.raises(ValueError, match="has a reason"):
        tiers.Table.parse(text)
