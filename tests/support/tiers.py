"""Reads tests/tiers.toml, the table that says which tests are too slow for the quick check or for CI, and which
must stay in CI.
"""

import re
import tomllib
import zlib
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import pytest
from removed_plugins import is_in_folder_of_absent_plugin

TESTS = Path(__file__).parents[1]
TIERS = ("quick", "slow", "release")
MARKERS = ("slow", "release", "executable")
STALE_LINES = pytest.StashKey[list[str]]()


@dataclass(frozen=True)
class Entry:
    """One line of the table, with the settings of its group."""

    marker: str
    path: str
    """A file or folder, relative to tests/."""
    name: str
    """A test function or class, or one case of a function, where * stands for any text. Empty for all tests."""
    cases_spared: int
    """So many cases of each function do not get the marker."""

    def __str__(self):
        return f"{self.path}::{self.name}" if self.name else self.path

    def covers(self, path):
        return f"{path}/".startswith(f"{self.path}/")

    def select(self, names):
        """Return those of a file's test names that get the marker.

        The spared cases are spread evenly. Where they begin depends on the function's name, so that functions with the
        same parameters cover different ones.
        """
        pattern = re.compile(".*".join(map(re.escape, (self.name or "*").split("*"))) + r"(\[.*|::.*)?", re.DOTALL)
        functions = defaultdict(list)
        for name in filter(pattern.fullmatch, names):
            functions[name.partition("[")[0]].append(name)
        selected = []
        for function, cases in functions.items():
            first, count = zlib.crc32(function.encode()), len(cases)
            spared = {(first + count * number // self.cases_spared) % count for number in range(self.cases_spared)}
            selected += [name for position, name in enumerate(cases) if position not in spared]
        return selected


@dataclass(frozen=True)
class Promise:
    """An invariant or a past loss of data, with the tests that must stay in CI for its sake."""

    kind: str
    text: str
    tests: list[str]

    def unguarded_lines(self, ci_tests):
        """Return the lines of `tests` that name none of `ci_tests`, which are pytest's ids without the leading tests/."""
        unguarded = []
        for line in self.tests:
            path, _, name = line.partition("::")
            entry = Entry(self.kind, path, name, 0)
            if not entry.select(test.partition("::")[2] for test in ci_tests if entry.covers(test.partition("::")[0])):
                unguarded.append(line)
        return unguarded


@dataclass(frozen=True)
class Table:
    entries: list[Entry]
    start_first: list[str]
    """The files that take longest, which parallel workers begin with."""
    promises: list[Promise]

    @classmethod
    def parse(cls, text):
        document = tomllib.loads(text)
        start_first = document.pop("start_first", [])
        promises = [Promise(kind, **group) for kind in ("invariant", "loss") for group in document.pop(kind, [])]
        entries = []
        for marker, groups in document.items():
            for group in groups:
                if marker not in MARKERS or not {"reason", "tests"} <= set(group) <= {"reason", "tests", "spare"}:
                    raise ValueError(f"a group is one of {MARKERS} and has a reason and tests, unlike {marker} {group}")
                for line in group["tests"]:
                    path, _, name = line.partition("::")
                    entries.append(Entry(marker, path, name, group.get("spare", 0)))
        return cls(entries, start_first, promises)

    @classmethod
    def load(cls):
        return cls.parse((TESTS / "tiers.toml").read_text())

    def mark(self, items, arguments):
        """Add the table's markers to the collected tests, and return the stale lines of the table.

        A line is stale if its file is missing or holds no such test. A file of which pytest's `arguments` pick single
        tests is not judged, and neither are the tests of a plugin that has been removed.
        """
        files = defaultdict(dict)
        for item in items:
            files[item.path][item.nodeid.partition("::")[2]] = item
        files = {str(path.relative_to(TESTS)): tests for path, tests in files.items()}
        stale = [path for path in self.start_first if not (TESTS / path).exists()]
        for entry in self.entries:
            covered = [tests for path, tests in files.items() if entry.covers(path)]
            selected = [tests[name] for tests in covered for name in entry.select(tests)]
            for item in selected:
                item.add_marker(entry.marker)
            is_whole = entry.path in files and not any(f"{entry.path}::" in argument for argument in arguments)
            if (is_whole and not selected) or not (TESTS / entry.path).exists():
                stale.append(str(entry))
        for item in items:
            if item.get_closest_marker("release") or _starts_the_program(item):
                item.add_marker("slow")
        return [line for line in stale if not is_in_folder_of_absent_plugin(TESTS / line.partition("::")[0])]


def tier_of(item):
    return next((tier for tier in ("release", "slow") if item.get_closest_marker(tier)), "quick")


def _starts_the_program(item):
    """Tell whether a test uses the fixture `program` of cli_process, which is the executable once that is built."""
    return hasattr(item, "callspec") and item.callspec.params.get("program") in ("source", "frozen")
