"""Gives each test its tier, from its markers and its folder, and reads tests/tiers.toml.

The markers `slow` and `release` apply to a whole test. `slow_cases` and `release_cases` apply only to some of the cases of
a function, class or file. Their arguments are patterns for the names of those cases, and `spare=N` leaves N cases of
each function in the tier that they had.
"""

import re
import tomllib
import zlib
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import pytest
from releases.installed import RELEASES

TESTS = Path(__file__).parents[2]
TIERS = ("quick", "slow", "release")
PROMISE_KINDS = ("invariant", "access", "format", "interface", "loss")
STALE_MARKERS = pytest.StashKey[list[str]]()
"""The descriptions of the markers for cases that match no case."""


def matches(pattern, name):
    """Tell whether a pattern names a test, or the class or function that the test belongs to. A * stands for any text."""
    expression = ".*".join(map(re.escape, pattern.split("*"))) + r"(\[.*|::.*)?"
    return re.fullmatch(expression, name, re.DOTALL) is not None


def without_spared(names, spared_count):
    """Return test names, except for `spared_count` cases of each function.

    The spared cases are spread evenly. Where they begin depends on the function's name, so that functions with the same
    parameters cover different ones.
    """
    functions = defaultdict(list)
    for name in names:
        functions[name.partition("[")[0]].append(name)
    selected = []
    for function, cases in functions.items():
        first, count = zlib.crc32(function.encode()), len(cases)
        spared = {(first + count * number // spared_count) % count for number in range(spared_count)}
        selected += [name for position, name in enumerate(cases) if position not in spared]
    return selected


def is_within(path, folder):
    """Tell whether a path is this file or folder, or lies in it."""
    return f"{path}/".startswith(f"{folder}/")


@dataclass(frozen=True)
class Promise:
    """Something that users rely on, such as an invariant, with the tests that must stay in CI for its sake."""

    kind: str
    text: str
    tests: list[str]

    def lines(self):
        """Return the lines of `tests`, with the commits of the releases filled in."""
        filled = (line.format(release=commit, last_release=RELEASES[-1]) for line in self.tests for commit in RELEASES)
        return list(dict.fromkeys(filled))

    def unguarded(self, all_tests, ci_tests):
        """Return the lines that name no test, and the named functions of which CI runs no named case.

        Tests are given as pytest's ids without the leading tests/.
        """
        unguarded = []
        for line in self.lines():
            functions = _functions_named_by(line, all_tests)
            if not functions:
                unguarded.append(line)
            unguarded += sorted(functions - _functions_named_by(line, ci_tests))
        return unguarded


def _functions_named_by(line, tests):
    path, _, pattern = line.partition("::")
    functions = set()
    for test in tests:
        file, _, name = test.partition("::")
        if is_within(file, path) and matches(pattern or "*", name):
            functions.add(test.partition("[")[0])
    return functions


@dataclass(frozen=True)
class Table:
    """The content of tests/tiers.toml."""

    slow_folders: list[str]
    start_first: list[str]
    """The files that take longest, which parallel workers begin with."""
    promises: list[Promise]

    @classmethod
    def load(cls):
        document = tomllib.loads((TESTS / "tiers.toml").read_text())
        promises = [Promise(kind, **group) for kind in PROMISE_KINDS for group in document.pop(kind)]
        return cls(promises=promises, **document)

    def mark(self, items, arguments):
        """Add `slow` and `release` to the collected tests that lack them, and return the stale markers for cases.

        A file of which pytest's `arguments` pick single tests is not judged, since its other cases were not collected.
        """
        stale = [*_mark_cases(items, "slow"), *_mark_cases(items, "release")]
        for item in items:
            path = item.path.relative_to(TESTS)
            is_in_slow_folder = any(is_within(path, folder) for folder in self.slow_folders)
            if is_in_slow_folder or item.get_closest_marker("release") or _starts_the_program(item):
                item.add_marker("slow")
        picked_files = {Path(argument.partition("::")[0]).name for argument in arguments if "::" in argument}
        return [f"{node.nodeid}: {pattern}" for node, pattern in stale if node.path.name not in picked_files]


def tier_of(item):
    return next((tier for tier in ("release", "slow") if item.get_closest_marker(tier)), "quick")


def _mark_cases(items, tier):
    """Apply the markers `TIER_cases`. Return the node and the pattern of each that matches no test."""
    covered = defaultdict(dict)
    for item in items:
        for node, marker in item.iter_markers_with_node(f"{tier}_cases"):
            unknown = marker.kwargs.keys() - {"spare", "reason"}
            if unknown:
                raise pytest.UsageError(f"{item.nodeid}: {marker.name} has no argument {unknown.pop()}")
            owner = item.parent if node is item else node  # each case of a function is a node of its own
            function = item.originalname if node is item else ""
            for pattern in marker.args or ("*",):
                covered[owner, function, pattern, marker.kwargs.get("spare", 0)][item.nodeid.partition("::")[2]] = item
    stale = []
    for (owner, function, pattern, spared_count), tests in covered.items():
        matching = [name for name, item in tests.items() if matches(pattern, item.name)]
        if not matching:
            stale.append((owner, f"{function} {pattern}".strip()))
        for name in without_spared(matching, spared_count):
            tests[name].add_marker(tier)
    return stale


def _starts_the_program(item):
    """Tell whether a test uses the fixture `program` of cli_process, which is the executable once that is built."""
    return hasattr(item, "callspec") and item.callspec.params.get("program") in ("source", "frozen")
