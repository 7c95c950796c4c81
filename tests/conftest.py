"""Settings for every run: which folders are slow, the order of files, a private network, and the summary of skips."""

import signal
from collections import Counter
from pathlib import Path
from typing import Any

import private_network
import pytest
from hypothesis import HealthCheck, settings

TESTS = Path(__file__).parent
SLOW_FOLDERS = ("browser", "cluster", "frozen", "fuzz", "interop", "net")

settings.register_profile("any machine", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("any machine")
if (
    signal.getsignal(signal.SIGINT) is signal.SIG_IGN
):  # in the background of a script; every program started here would inherit it
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--private-network", action="store_true", help="give each test process its own network (root)")


def pytest_configure(config: pytest.Config) -> None:
    if getattr(config.option, "numprocesses", None) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(FailuresAtOnce(config))


class FailuresAtOnce:
    """Names each failure of a parallel run when it happens, since the summary may be half an hour away."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            terminal = self.config.pluginmanager.get_plugin("terminalreporter")
            terminal.write_line(f"failed: {report.nodeid}")


def pytest_sessionstart(session: pytest.Session) -> None:
    if not session.config.getoption("--private-network"):
        return
    if not private_network.is_permitted():
        print("no private network without root and iproute2: the tests share this machine's")
    elif not session.config.pluginmanager.has_plugin("dsession"):  # xdist's controller runs no tests
        private_network.enter()


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.path.relative_to(TESTS).parts[0] in SLOW_FOLDERS or item.get_closest_marker("release"):
        item.add_marker(pytest.mark.slow)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Hand files with slow tests to parallel workers first, so that none of them runs alone at the end."""
    if hasattr(config, "workerinput"):
        slow_files = {item.path for item in items if item.get_closest_marker("slow")}
        items.sort(key=lambda item: item.path not in slow_files)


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
