"""Debian's Chromium driven by Playwright, and a cluster of real processes to look at.

With the option `--firefox`, Debian's Firefox takes Chromium's place, and with `--headless-shell` Chromium's lighter build
does. Tests do not ask which of them they have.

The synchronous API of Playwright runs a loop of its own in this thread, so browser and tests of asyncio must not
overlap: everything here lives no longer than its module.
"""

from __future__ import annotations

import random
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from command_line import cli_fork
from waits import wait_for, watch_process

from ralnode.api import RalnodeError
from ralnode_command_demo import processes
from ralnode_command_demo.processes import DemoCluster, DemoNode

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
HEADLESS_SHELL = shutil.which("chromium-headless-shell")
"""The same engine without the browser's own windows. It opens a context in a sixth of the CPU time."""
CAPACITIES = (200_000_000, 120_000_000, 150_000_000, 120_000_000)
FILES = {"holiday.mp4": 9_000_000, "letters.tar": 4_000_000}
NOT_OURS = ("Failed to load resource",)
"""Chromium's word for any answer that is no success, also for refusals that a test asks for."""

FIREFOX = shutil.which("firefox-esr")
FIREFOX_FILES = ("test_file_manager.py", "test_form*.py", "test_upload*.py")
FIREFOX_OFFLINE = {"network.dns.disabled": True, "network.trr.mode": 5, "network.proxy.type": 0}
"""Without names and proxies, Firefox finds none of Mozilla's services. The tests give it the nodes' IP addresses."""
NO_FOLDERS = "WebDriver BiDi can neither choose nor drop a folder"
NOT_IN_FIREFOX = {
    "test_entries_are_dragged_onto_a_folder_and_never_replace_a_file": "without a display, the mouse starts no drag",
    "test_a_chosen_folder_keeps_a_backslash_and_says_that_it_lacks_empty_folders": NO_FOLDERS,
    "test_a_dropped_folder_keeps_its_empty_folders_and_lists_a_changed_name": NO_FOLDERS,
    "test_a_dropped_folder_that_is_deleted_stops_its_upload": NO_FOLDERS,
    "test_a_dropped_folder_that_is_renamed_stays_whole": NO_FOLDERS,
}
"""The tests that Playwright cannot run in a stock Firefox, with the reasons."""
SCREENSHOT_STYLE = "sha256-YjaKGiklmzC6wjXA513HAMmzus8VE61XCOT+SmwNZWA="
"""The hash of `body {}`. Playwright adds this style for a screenshot in Firefox, and the page's policy blocks it."""


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("--firefox"):
        config.hook.pytest_deselected(items=[item for item in items if not _runs_in_firefox(item)])
        items[:] = filter(_runs_in_firefox, items)


def _runs_in_firefox(item: pytest.Item) -> bool:
    return any(map(item.path.match, FIREFOX_FILES)) and item.name.partition("[")[0] not in NOT_IN_FIREFOX


@pytest.fixture(scope="module")
def chromium(pytestconfig: pytest.Config) -> Iterator[Any]:
    """A browser; skips where there is none."""
    api = pytest.importorskip("playwright.sync_api", reason="Playwright is not installed (pip install -e .[dev])")
    if pytestconfig.getoption("--firefox"):
        yield from _firefox(api)
    elif pytestconfig.getoption("--headless-shell") and HEADLESS_SHELL:
        yield from _chromium(api, HEADLESS_SHELL)
    else:
        yield from _chromium(api, CHROMIUM)


def _chromium(api: Any, program: str | None) -> Iterator[Any]:
    if program is None:
        pytest.skip("Chromium is not installed (apt-get install chromium)")
    with api.sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=program, args=["--no-sandbox", "--disable-dev-shm-usage"], timeout=30_000
        )
        yield browser
        browser.close()


def _firefox(api: Any) -> Iterator[Any]:
    """Start a stock Firefox. The channel `moz-firefox` speaks WebDriver BiDi, and needs no patched build."""
    if FIREFOX is None:
        pytest.skip("Firefox is not installed (apt-get install firefox-esr)")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("NODE_OPTIONS", f'--require "{Path(__file__).with_name("firefox_driver.cjs")}"')
        with api.sync_playwright() as playwright:
            preferences = FIREFOX_OFFLINE | {"ui.prefersReducedMotion": 1}  # the protocol cannot set this for a context
            browser = playwright.firefox.launch(
                channel="moz-firefox", executable_path=FIREFOX, firefox_user_prefs=preferences
            )
            yield browser
            browser.close()


class Watch:
    """What must not happen on any page: errors, violations of the content security policy, dialogs."""

    def __init__(self) -> None:
        self.complaints: list[str] = []

    def follow(self, context: Any) -> Any:
        context.set_default_timeout(40_000)  # CI is slow and loaded
        context.on("console", self._console)
        context.on("weberror", self._error)
        context.on("dialog", self._dialog)
        return context

    def _console(self, message: Any) -> None:
        if message.type in ("error", "warning") and not message.text.startswith(NOT_OURS):
            self.complaints.append(f"{message.type}: {message.text}")

    def _error(self, error: Any) -> None:
        if SCREENSHOT_STYLE not in str(error.error):
            self.complaints.append(f"error: {error.error}")

    def _dialog(self, dialog: Any) -> None:
        self.complaints.append(f"dialog: {dialog.message}")
        dialog.dismiss()


@pytest.fixture
def watch() -> Iterator[Watch]:
    made = Watch()
    yield made
    assert made.complaints == []


class Cluster:
    """Nodes of the demo with two files on them, each in two copies."""

    def __init__(self, demo: DemoCluster) -> None:
        self.demo = demo

    @property
    def first(self) -> DemoNode:
        return self.demo.nodes[0]

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self.first.ports.page}"

    def status(self) -> Any:
        return self.first.client.command("status")

    def link(self) -> str:
        """Signs one browser in as admin."""
        link: str = self.first.client.command("page", {"action": "link"})["link"]
        return link

    def is_well(self) -> bool:
        try:
            status = self.status()
        except RalnodeError:
            return False
        alive = sum(node["liveness"] == "alive" for node in status["nodes"])
        return alive == len(CAPACITIES) and len(status["entries"]) == len(FILES) and status["health"] == "healthy"


@pytest.fixture(scope="module", autouse=True)
def demo_nodes_are_forks() -> Iterator[None]:
    """Let the demo start its nodes as all other tests do. Its `preexec_fn` only ties a node's life to the demo's."""

    def popen(arguments: list[str], *, preexec_fn: Any, **options: Any) -> Any:
        return cli_fork.popen(arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(processes, "subprocess", SimpleNamespace(**vars(subprocess) | {"Popen": popen}))
        yield


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    handlers = {each: signal.getsignal(each) for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    try:
        with DemoCluster(tmp_path_factory.mktemp("cluster")) as demo:
            demo.files.mkdir()
            for number, (name, size_bytes) in enumerate(FILES.items()):
                (demo.files / name).write_bytes(random.Random(number).randbytes(size_bytes))
            demo.start(CAPACITIES)
            for node in demo.nodes:
                watch_process(node._process, node.log_tail)
            demo.seed()
            made = Cluster(demo)
            wait_for(made.is_well, what="four nodes with two copies", tolerated=())
            yield made
    finally:
        for each, handler in handlers.items():
            signal.signal(each, handler)


@pytest.fixture(scope="module")
def signed_in(chromium: Any, cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The cookies of an admin."""
    state = tmp_path_factory.mktemp("cookies") / "state.json"
    context = chromium.new_context()
    page = context.new_page()
    page.goto(cluster.link())
    page.click("main button")
    page.wait_for_url(lambda address: "/sign-in" not in address)
    context.storage_state(path=state)
    context.close()
    return state


@pytest.fixture
def page(chromium: Any, cluster: Cluster, signed_in: Path, watch: Watch) -> Iterator[Any]:
    """The files as the admin sees them on a desk."""
    desk = {"width": 1200, "height": 900}
    # Without a graphics card, the seal that turns while copies are made keeps a core busy.
    context = watch.follow(chromium.new_context(storage_state=signed_in, viewport=desk, reduced_motion="reduce"))
    page = context.new_page()
    page.goto(f"{cluster.address}/files")
    yield page
    context.close()
