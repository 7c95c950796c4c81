"""In Chromium over plain HTTP, the page stores what was chosen, and checks its latest uploads on a successor."""

import os
import random
import shutil
import signal
import socket
import socketserver
import threading
from contextlib import suppress
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from waits import wait_for, watch_process

from ralnode_command_demo import processes

PASSWORD = "a long password"
NAME = "pool.test"
FAILOVER_MS = 180_000
UNCOPIED_BYTES = 60_000_000
"""The size of a file whose second copy takes two minutes."""


class Relay(socketserver.ThreadingTCPServer):
    """The pool's address, which leads new connections to the page of `node`."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), None)
        self.node = node

    def finish_request(self, browser, _address):
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.node.ports.page)) as node:
            threading.Thread(target=self._copy, args=(node, browser), daemon=True).start()
            self._copy(browser, node)

    def _copy(self, source, target):
        with suppress(OSError):
            while data := source.recv(1 << 18):
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


class Scene:
    """Two machines that answer first and then copy very slowly, and a user's open page. `sent` has the file name of each PUT."""

    def __init__(self, demo, relay, page, folder):
        self.old, self.new = demo.nodes
        self.relay, self.page, self.folder = relay, page, folder
        self.sent = []
        page.on("request", self._note)

    def _note(self, request):
        if request.method == "PUT":
            self.sent += parse_qs(urlsplit(request.url).query)["name"]

    def write(self, name, size_bytes=1_500_000, seed="", device=""):
        path = self.folder / device / name
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(random.Random(name + seed).randbytes(size_bytes))
        os.utime(path, (1_700_000_000, 1_700_000_000))
        return path

    def upload(self, *paths):
        with self.page.expect_request(lambda request: request.method == "PUT"):
            self.page.set_input_files("#add-files", paths)
        self.wait_for_summary(f"{len(paths)} added")

    def wait_for_summary(self, text):
        self.page.locator(".uploads .done", has_text=text).wait_for(timeout=FAILOVER_MS)

    def get(self, node, path):
        cookies = "; ".join(f"{each['name']}={each['value']}" for each in self.page.context.cookies())
        return self.page.request.get(f"http://127.0.0.1:{node.ports.page}{path}", headers={"Cookie": cookies})

    def names_on(self, node):
        return [entry["path"] for entry in self.get(node, "/api/v1/files/ann").json()["entries"]]

    def has(self, path):
        return self.get(self.relay.node, f"/content/ann/{path.name}").body() == path.read_bytes()

    def take_over(self):
        self.relay.node = self.new
        self.old.kill()


@pytest.fixture(scope="module")
def browser(chromium):
    """A browser that finds the pool's name on this machine."""
    arguments = ["--no-sandbox", "--no-proxy-server", f"--host-resolver-rules=MAP {NAME} 127.0.0.1"]
    executable = shutil.which("chromium") or shutil.which("chromium-browser")
    with chromium.browser_type.launch(executable_path=executable, args=arguments) as made:
        yield made


@pytest.fixture
def demo(monkeypatch):
    slow_copies = 'bandwidth_limit = "500kB/s"\nsecond_copy_wait = "0s"'
    config = processes.CONFIG.replace("[use]", f'{slow_copies}\n[ui.web]\nhosts = ["{NAME}"]\n[use]')
    monkeypatch.setattr(processes, "CONFIG", config)
    handlers = {each: signal.getsignal(each) for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    try:
        with processes.DemoCluster(Path("/tmp")) as made:  # pytest's folders are too long for a socket's path
            made.start((400_000_000, 400_000_000))
            for node in made.nodes:
                watch_process(node._process, node.log_tail)
            wait_for(lambda: all(len(node.client.command("status")["nodes"]) == 2 for node in made.nodes))
            yield made
    finally:
        for each, handler in handlers.items():
            signal.signal(each, handler)


@pytest.fixture
def scene(browser, watch, demo, tmp_path):
    old, new = demo.nodes
    wait_for(lambda: old.client.command("user_add", {"name": "ann", "password": PASSWORD, "write": ["ann"]}))
    with Relay(old) as relay, watch.follow(browser.new_context()) as context:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        page = context.new_page()
        page.goto(f"http://{NAME}:{relay.server_address[1]}/files/ann")
        page.fill("#name", "ann")
        page.fill("#password", PASSWORD)
        page.click("main button")
        page.wait_for_selector("#add-folder", state="attached")
        assert page.evaluate("crypto.subtle === undefined")
        # The name of the sign-in's cookie has the node's port, which real machines have in common.
        (cookie,) = [each for each in context.cookies() if each["httpOnly"]]
        context.add_cookies([{**cookie, "name": f"ralnode-{new.ports.page}"}])
        made = Scene(demo, relay, page, tmp_path)
        wait_for(lambda: made.get(new, "/api/v1/files/ann").ok)
        yield made
        relay.shutdown()
    # Chromium remarks that it ignores this header over plain HTTP.
    watch.complaints = [each for each in watch.complaints if "Cross-Origin-Opener-Policy" not in each]


def test_an_idle_page_stores_a_changed_file_and_sends_a_successor_only_what_it_needs(scene):
    scene.upload(scene.write("vault", UNCOPIED_BYTES))
    scene.page.check("input[name=replace]")
    scene.upload(vault := scene.write("vault", UNCOPIED_BYTES, "changed"))
    assert scene.has(vault)
    scene.upload(*map(scene.write, ("deleted", "erased", "renamed")))
    scene.old.client.command("rm", {"path": "ann/deleted"})
    scene.old.client.command("rm", {"path": "ann/erased", "now": True})
    scene.old.client.command("mv", {"old": "ann/renamed", "new": "ann/new name"})
    wait_for(lambda: scene.names_on(scene.new) == ["new name", "vault"])
    scene.sent.clear()
    with scene.page.expect_request(lambda request: request.method == "PUT", timeout=FAILOVER_MS):
        scene.take_over()
    scene.wait_for_summary("4 added")
    assert scene.sent == ["vault"]
    assert scene.has(vault)
    assert scene.names_on(scene.new) == ["new name", "vault"]


@pytest.mark.release
def test_the_answer_to_a_put_alone_shows_the_change_of_machine(scene):
    def take_over_before_the_put(route):
        if route.request.method == "PUT" and scene.old.is_running:
            scene.take_over()
        route.continue_()

    scene.upload(first := scene.write("first", UNCOPIED_BYTES))
    scene.page.route(lambda url: "id=none" in url, lambda route: route.abort())
    scene.page.route(lambda url: "name=second" in url, take_over_before_the_put)
    scene.page.set_input_files("#add-files", second := scene.write("second"))
    scene.wait_for_summary("2 added")
    assert scene.has(first) and scene.has(second)
    assert scene.names_on(scene.new) == ["first", "second"]


@pytest.mark.release
def test_files_that_are_sent_again_do_not_add_to_the_size_of_the_choice(scene):
    scene.upload(scene.write("film", UNCOPIED_BYTES))
    scene.page.route(lambda url: "name=slow" in url, lambda route: route.abort())
    scene.page.set_input_files("#add-files", [scene.write("slow", 2_000_000), scene.write("clip", UNCOPIED_BYTES)])
    scene.page.get_by_text("Adding 2 of 2: 60.0 MB of 62.0 MB").wait_for(timeout=FAILOVER_MS)
    scene.take_over()
    scene.page.get_by_text("Files that it lacks are sent again").wait_for(timeout=FAILOVER_MS)
    summary = scene.page.locator(".uploads .all")
    wait_for(lambda: summary.inner_text() and scene.sent.count("film") == scene.sent.count("clip") == 2)
    assert "of 122 MB" in summary.inner_text(), "only the film of the earlier choice is added"


def test_a_successor_gets_the_uploads_that_it_never_heard_of_even_if_they_are_small(scene):
    scene.upload(scene.write("note", 1000))
    wait_for(lambda: scene.names_on(scene.new) == ["note"])
    os.kill(scene.new.pid, signal.SIGSTOP)
    try:
        wait_for(lambda: any(each["liveness"] != "alive" for each in scene.old.client.command("status")["nodes"]))
        scene.page.check("input[name=replace]")
        scene.upload(scene.write("note", 1000, "a draft that this page replaces"))
        scene.upload(note := scene.write("note", 1000, "changed"))
        scene.upload(photo := scene.write("photo", seed="renamed"))
        renamed = photo.read_bytes()
        scene.old.client.command("mv", {"old": "ann/photo", "new": "ann/renamed"})
        scene.upload(photo := scene.write("photo", device="phone"))
        scene.sent.clear()
        scene.take_over()
    finally:
        os.kill(scene.new.pid, signal.SIGCONT)
    scene.page.get_by_text("Files that it lacks are sent again").wait_for(timeout=FAILOVER_MS)
    wait_for(lambda: scene.names_on(scene.new) == ["note", "photo", "photo (2)"])
    wait_for(lambda: scene.has(note))
    photos = {scene.get(scene.new, f"/content/ann/{name}").body() for name in ("photo", "photo (2)")}
    assert photos == {renamed, photo.read_bytes()}


@pytest.mark.release
def test_each_file_of_an_upload_across_a_takeover_is_whole_or_listed_as_missing(scene):
    paths = [scene.write(f"{number:02}", 300_000) for number in range(30)]

    def interrupt(route):
        if route.request.method == "PUT" and "name=10&" in route.request.url and scene.old.is_running:
            scene.take_over()
        if route.request.method != "PUT" or "name=2" not in route.request.url:  # the last ten never get through
            route.continue_()

    scene.page.route("**/actions/upload?*", interrupt)
    scene.page.set_input_files("#add-files", paths)
    lines = scene.page.locator(".uploads .name")
    wait_for(lambda: sorted(each[:2] for each in lines.all_inner_texts()) == ["20", "21", "22"], FAILOVER_MS / 1000)
    page = scene.page.context.new_page()
    address = scene.page.url
    scene.page.close()
    page.goto(address)
    page.locator("#missing").wait_for()
    listed = [line.split()[0] for line in page.inner_text("#missing .names").splitlines()]
    assert listed == [f"ann/{path.name}" for path in paths[20:]]
    scene.page = page
    stored = scene.names_on(scene.new)
    held_back = {"20", "21", "22"}  # closing the page may let these requests through
    assert [name for name in stored if name not in held_back] == [path.name for path in paths[:20]]
    assert all(scene.has(path) for path in paths if path.name in stored)
