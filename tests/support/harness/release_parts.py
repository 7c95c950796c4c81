"""Says which part of the release check runs a test. packaging/support/parts.toml lists the parts, and says how tests are assigned."""

import functools
import tomllib

import pytest

from harness.tiers import TESTS, tier_of

_TABLE = tomllib.loads((TESTS.parent / "packaging/support/parts.toml").read_text())
_ENTRIES = [entry for entry in _TABLE["part"] if "tests" in entry]

NAMES = ["quick", *(name for entry in _ENTRIES for name in entry["names"])]
"""The parts among which the tests are divided."""
PATHS = [path for entry in _ENTRIES for path in entry["tests"]]
MISPLACED_TESTS = pytest.StashKey[dict[str, list[str]]]()


@functools.cache
def _entries_for(file):
    """Return the entries with the longest path that holds this file. There is one, unless the table is wrong."""
    for path in (file, *file.parents):
        entries = [entry for entry in _ENTRIES if any(TESTS / name == path for name in entry["tests"])]
        if entries:
            return entries
    return []


def collects(part, file):
    """Tell whether a file may hold tests of this part. The run of a part imports no other file."""
    return part == "quick" or any(part in entry["names"] for entry in _entries_for(file))


def parts_of(item):
    """Return the parts that run a collected test.

    The list is empty if the test's `part` marker is wrong: the test is quick, or that part does not hold its file.
    """
    marked = [marker.args[0] for marker in item.iter_markers("part")]
    if tier_of(item) == "quick":
        return [] if marked else ["quick"]
    if marked:
        return [name for name in marked if name != "quick" and collects(name, item.path)]
    return [entry["names"][0] for entry in _entries_for(item.path)]


def find_misplaced(items):
    """Return the parts of each test that is not in exactly one, by the test's id."""
    misplaced = {}
    for item in items:
        parts = parts_of(item)
        if len(parts) != 1:
            misplaced[item.nodeid] = parts
    return misplaced


def numbered(family):
    """Return the parts FAMILY-1, FAMILY-2 and so on."""
    return [name for name in NAMES if name.startswith(f"{family}-")]


def dealt_out(values, family):
    """Return a pytest parameter for each value, marked for the parts FAMILY-1, FAMILY-2 and so on in turn."""
    parts = numbered(family)
    parameters = []
    for position, value in enumerate(values):
        parameters.append(pytest.param(value, marks=pytest.mark.part(parts[position % len(parts)])))
    return parameters
