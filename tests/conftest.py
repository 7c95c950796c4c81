"""Settings for every run: tiers, removed plugins, the order of files, the number of workers, and the summary of skips."""

import gc
import math
import os
import signal
from collections import Counter
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import Any

import pytest
import waits
from command_line import cli_fork
from harness import release_parts, removed_plugins, tiers
from hypothesis import HealthCheck, given, settings, strategies
from pools import spawned_node
from simulator import work

pytest_plugins = [
    "harness.isolation",
    "pools.fixtures",
    "stand_ins.block_bench",
    "names.named_files",
    "page.compiled_templates",
]

CPU_SECONDS_BEFORE = pytest.StashKey[float]()
WORKERS_MAX = 8
FOLDERS_WITH_REAL_STARTS = ("bench", "frozen")

settings.register_profile("any machine", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("any machine")
if (
    signal.getsignal(signal.SIGINT) is signal.SIG_IGN
):  # in the background of a script; every program started here would inherit it
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", action="append", choices=tiers.TIERS, help="run only this tier; may be repeated")
    parser.addoption("--part", choices=release_parts.NAMES, help="run only the tests of this part of the release check")
    parser.addoption("--firefox", action="store_true", help="run only the tests of forms and uploads, in Firefox")
    parser.addoption("--headless-shell", action="store_true", help="drive Chromium's lighter build, if it is installed")
    parser.addoption(
        "--fork-commands",
        action="store_true",
        help="start forks of one interpreter in place of the executable, except in `executable` tests",
    )
    parser.addoption(
        "--without-plugin",
        action="append",
        default=[],
        choices=removed_plugins.REMOVABLE,
        help="run in a scratch copy that lacks this bundled plugin; may be repeated",
    )


def pytest_cmdline_main(config: pytest.Config) -> int | None:
    """Hand the run over to a scratch copy if a plugin that is to be absent still has its package or entry points."""
    names = removed_plugins.ABSENT.union(config.getoption("--without-plugin"))
    if not any(map(removed_plugins.is_installed, names)):
        return None
    return removed_plugins.run_pytest_without(names, config.invocation_params.args, config.invocation_params.dir)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    part = config.getoption("--part")
    if part and collection_path.is_file() and not release_parts.collects(part, collection_path):
        return True
    is_own_test = removed_plugins.is_in_folder_of_absent_plugin(collection_path)
    return is_own_test or removed_plugins.file_needs_absent_plugin(collection_path) or None


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "needs_plugin(NAME, ...): deselected if one of these bundled plugins is absent")
    if getattr(config.option, "numprocesses", None) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(FailuresAtOnce(config))


class FailuresAtOnce:
    """Shows each failure of a parallel run when it happens, since the summary may be over an hour away."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            terminal = self.config.pluginmanager.get_plugin("terminalreporter")
            terminal.write_line(f"failed: {report.nodeid}")
            if crash := getattr(report.longrepr, "reprcrash", None):
                terminal.write_line(crash.message[:2000])


def pytest_xdist_auto_num_workers(config: pytest.Config) -> int:
    """Use no workers for a single file, or with `-s`. Otherwise use two for each core, since many tests wait for nodes."""
    paths = _given_paths(config)
    is_one_file = len(paths) == 1 and all(path.is_file() for path in paths)
    if is_one_file or config.getoption("capture") == "no":
        return 0
    return min(2 * len(os.sched_getaffinity(0)), WORKERS_MAX)


def _given_paths(config: pytest.Config) -> set[Path]:
    return {(config.invocation_params.dir / argument.partition("::")[0]).resolve() for argument in config.args}


def _wanted_tiers(config: pytest.Config) -> Sequence[str]:
    """Return the tiers to run. The whole suite takes hours, so a run that chooses nothing gets the quick tier."""
    if given := config.getoption("--tier"):
        return given
    is_whole_suite = any(tiers.TESTS.resolve().is_relative_to(path) for path in _given_paths(config))
    markers = config.getoption("markexpr")
    if not is_whole_suite or config.getoption("--part") or "release" in markers:
        return tiers.TIERS
    repeats_failures = config.getoption("lf", False) and config.cache.get("cache/lastfailed", {})
    is_narrowed = markers or config.getoption("keyword") or repeats_failures
    return ["quick", "slow"] if is_narrowed else ["quick"]


@settings(database=None)
@given(strategies.none())
def _start_hypothesis(_nothing: None) -> None:
    """Let Hypothesis register its random generator. After `gc.freeze` it would find no reference to it, and warn."""


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, Any, Any]:
    """Keep the garbage collector away from modules and test items, which it would otherwise scan again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        _start_hypothesis()
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None, Any, Any]:
    """Mark the tests before `-m` selects among them. Then deselect by plugin, tier and part, and put long files first."""
    table = tiers.Table.load()
    config.stash[tiers.STALE_MARKERS] = table.mark(items, config.args)
    config.stash[release_parts.MISPLACED_TESTS] = release_parts.find_misplaced(items)
    result = yield
    if unable := set(filter(removed_plugins.item_needs_absent_plugin, items)):
        config.hook.pytest_deselected(items=list(unable))
        items[:] = [item for item in items if item not in unable]
    wanted = _wanted_tiers(config)
    config.hook.pytest_deselected(items=[item for item in items if tiers.tier_of(item) not in wanted])
    items[:] = [item for item in items if tiers.tier_of(item) in wanted]
    if part := config.getoption("--part"):
        config.hook.pytest_deselected(items=[item for item in items if part not in release_parts.parts_of(item)])
        items[:] = [item for item in items if part in release_parts.parts_of(item)]
    if hasattr(config, "workerinput"):  # a long file that starts late would run alone at the end
        ranks = {item.path: len(table.start_first) for item in items if item.get_closest_marker("slow")}
        ranks |= {tiers.TESTS / path: rank for rank, path in enumerate(table.start_first)}
        items.sort(key=lambda item: ranks.get(item.path, math.inf))
    return result


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    item.stash[CPU_SECONDS_BEFORE] = sum(os.times()[:4])
    cli_fork.replaced_programs = _programs_that_forks_replace(item)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    work.stop_counting()
    if nextitem is None or nextitem.path != item.path:
        waits.unwatch_ended_processes()


def _programs_that_forks_replace(item: pytest.Item) -> list[tuple[str, ...]]:
    """Return the beginnings of the command lines that `cli_fork` may run in a fork during this test."""
    folder = item.path.relative_to(tiers.TESTS).parts[0]
    if item.get_closest_marker("executable") or folder in FOLDERS_WITH_REAL_STARTS:
        return []
    if item.config.getoption("--fork-commands"):
        return [spawned_node.SOURCE, spawned_node.CURRENT]
    return [spawned_node.SOURCE]


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo) -> None:
    """Put a test's CPU time into the JUnit report. A child process counts for the test during which it ends."""
    if call.when == "teardown":
        item.user_properties.append(("cpu_seconds", round(sum(os.times()[:4]) - item.stash[CPU_SECONDS_BEFORE], 2)))


def pytest_terminal_summary(terminalreporter: Any) -> None:
    reasons = Counter(
        report.longrepr[2].removeprefix("Skipped: ") if isinstance(report.longrepr, tuple) else str(report.longrepr)
        for report in terminalreporter.stats.get("skipped", [])
    )
    terminalreporter.section("skipped")
    if not reasons:
        terminalreporter.line("no test was skipped")
    for reason, count in reasons.most_common():
        terminalreporter.line(f"{count} skipped: {reason}")
    config = terminalreporter.config
    if not (config.getoption("--tier") or config.getoption("lf", False)) and "slow" not in _wanted_tiers(config):
        terminalreporter.line("Only the quick tier was selected. For other tests, give their path or `--tier slow`.")
