"""Lists the test files and functions that took longest in a run of packaging/check.

The failed tests come last, so that the end of a long log names them.
"""

import argparse
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

LATEST = Path(__file__).parents[2] / "build/check/latest"
MESSAGE_CHARS_MAX = 600


@dataclass(frozen=True)
class Case:
    """One test case of a JUnit report. Its times include the fixtures that it set up or tore down."""

    file: str
    function: str
    seconds: float
    cpu_seconds: float
    failure: str | None
    """The message of the failure or error, or None if the case has passed or was skipped."""


def read_cases(report: Path) -> Iterator[Case]:
    """Read a JUnit report, which names a test's file and class as in `tests.names.test_table.TestRows`."""
    for element in ElementTree.parse(report).iter("testcase"):
        parts = element.get("classname", "").split(".")[1:]
        classes = [part for part in parts if part[:1].isupper()]
        file = "/".join(parts[: len(parts) - len(classes)]) + ".py"
        function = "::".join([file, *classes, element.get("name", "").partition("[")[0]])
        cpu_seconds = sum(float(each.attrib["value"]) for each in element.iterfind("*/property[@name='cpu_seconds']"))
        failure = next((each.get("message", "") for each in element if each.tag in ("failure", "error")), None)
        yield Case(file, function, float(element.get("time", 0)), cpu_seconds, failure)


def format_row(name: str, cases: list[Case]) -> str:
    seconds, cpu_seconds = sum(case.seconds for case in cases), sum(case.cpu_seconds for case in cases)
    return f"{seconds:8.1f} {cpu_seconds:8.1f} {len(cases):6}  {name}"


def print_longest(report: Path, count: int, order: str) -> None:
    """Print a report's total, then its `count` longest files and functions. `order` names a field of `Case`."""
    cases = list(read_cases(report))
    print(f"\n{'seconds':>8} {'of CPU':>8} {'cases':>6}\n{format_row(report.name, cases)}")
    for field in ("file", "function"):
        groups = defaultdict(list)
        for case in cases:
            groups[getattr(case, field)].append(case)
        totals = {name: sum(getattr(case, order) for case in group) for name, group in groups.items()}
        for name in sorted(totals, key=totals.__getitem__, reverse=True)[:count]:
            print(format_row(f"  {name}", groups[name]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path, default=LATEST, help="a run's reports (default: the latest)")
    parser.add_argument("--count", type=int, default=12, help="how many files and functions to list for each report")
    parser.add_argument("--cpu", action="store_true", help="sort by CPU time instead of elapsed time")
    arguments = parser.parse_args()
    reports = sorted(arguments.folder.glob("*.xml"))
    if not reports:
        sys.exit(f"{arguments.folder} holds no JUnit report; `sh packaging/check` writes one")
    for report in reports:
        print_longest(report, arguments.count, "cpu_seconds" if arguments.cpu else "seconds")
    for case in (case for report in reports for case in read_cases(report)):
        if case.failure is not None:
            print(f"failed: {case.function}: {' '.join(case.failure.split())[:MESSAGE_CHARS_MAX]}")


if __name__ == "__main__":
    main()
