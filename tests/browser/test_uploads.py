"""Uploads in a browser finish although connections stall, answers are lost and machines go silent."""

import random
import re
import select
import socket
import socketserver
import threading
from contextlib import suppress

import pytest
from waits import wait_for

pytestmark = pytest.mark.release(reason="it starts a browser and nodes of its own; CI runs test_page.py")

PASSWORD = "a long password"
PHONE, DESKTOP = 390, 1280
FAILOVER_MS = 180_000


class Address(socketserver.ThreadingTCPServer):
    """One address for several machines. A connection that has gone silent stays open, as after a power cut."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), None)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.lead_to(node)

    def lead_to(self, node):
        """Send new connections to a node. The old ones stay silent for ever."""
        self.port, self.sent_bytes = node.ports.page, 0
        self.goes_silent_at = lambda _data: False
        self.silence = threading.Event()

    def finish_request(self, browser, _address):
        silence = self.silence
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as node:
            while True:
                source = select.select([browser, node], [], [])[0][0]
                data = source.recv(1 << 18)
                if silence.is_set() or self.goes_silent_at(data):
                    break
                if not data:
                    return
                self.sent_bytes += len(data) * (source is browser)
                (node if source is browser else browser).sendall(data)
            silence.set()
            while browser.recv(1 << 18):
                pass


@pytest.fixture
def address(cluster):
    with Address(cluster.first) as made:
        threading.Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


@pytest.fixture
def person(chromium, cluster, address, watch):
    """Return a function that adds a user with a folder of the same name, and opens that folder in a new browser."""
    contexts = []

    def open_page(name, width=DESKTOP):
        cluster.first.client.command("user_add", {"name": name, "password": PASSWORD, "write": [name]})
        contexts.append(watch.follow(chromium.new_context(viewport={"width": width, "height": 800})))
        page = contexts[-1].new_page()
        page.goto(f"{address.url}/files/{name}")
        sign_in(page, name)
        page.wait_for_selector("#add-folder", state="attached")
        return page

    yield open_page
    for context in contexts:
        context.close()


def sign_in(page, name):
    page.fill("#name", name)
    page.fill("#password", PASSWORD)
    page.click("main button")


def photos(folder, count, size_bytes):
    folder.mkdir(exist_ok=True)
    paths = [folder / f"IMG_20240817_summer_holiday_{number:04}.raw" for number in range(count)]
    for path in paths:
        path.write_bytes(random.Random(str(path)).randbytes(size_bytes))
    return paths


def wait_for_entries(page, count):
    wait_for(lambda: page.locator("#list .file").count() == count, 60, explain=lambda: page.inner_text("body"))


def assert_arrived(page, paths):
    page.locator(".uploads .done", has_text=f"{len(paths)} added").wait_for(timeout=FAILOVER_MS)
    wait_for_entries(page, len(paths))
    for path in paths:
        is_same = (
            page.request.get(f"{page.url.replace('/files/', '/content/')}/{path.name}").body() == path.read_bytes()
        )
        assert is_same, path.name


@pytest.mark.parametrize("width", [PHONE, DESKTOP])
def test_every_failure_is_listed_with_its_reason_and_can_be_retried(person, cluster, tmp_path, width):
    page, paths = person(name := f"quota{width}", width), photos(tmp_path, 12, 200_000)
    cluster.first.client.command("set", {"path": name, "settings": {"quota_bytes": 100_000}})
    page.set_input_files("#add-files", paths)
    page.get_by_text("0 added, 12 failed").wait_for()
    page.screenshot(path=tmp_path / "failures.png")
    assert page.locator(".uploads .failed", has_text="does not fit the folder's quota").count() == 12
    assert (
        page.locator(".uploads .name").first.bounding_box()["width"] > page.locator("#tray").bounding_box()["width"] / 2
    )
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    cluster.first.client.command("set", {"path": name, "settings": {"quota_bytes": 100_000_000}})
    page.get_by_label(f"Retry {paths[0].name}").click()
    page.get_by_text("1 added, 11 failed").wait_for()
    page.get_by_label("Retry all").click()
    assert_arrived(page, paths)


def test_an_admin_gets_one_button_for_a_full_quota_and_no_command(page, cluster, tmp_path):
    cluster.first.client.command("set", {"path": "tight", "settings": {"quota_bytes": 100_000}, "create": True})
    page.goto(f"{cluster.address}/files/tight")
    page.set_input_files("#add-files", photos(tmp_path, 3, 200_000))
    page.get_by_text("0 added, 3 failed").wait_for()
    assert "ralnode" not in page.inner_text("#tray")
    page.screenshot(path=tmp_path / "quota.png")
    page.get_by_text("Change the quota").click()
    page.wait_for_selector("h1:text('Settings of tight')")


def test_uploads_wait_for_a_new_sign_in_and_name_a_file_that_has_gone(person, tmp_path):
    page, paths = person("ann", PHONE), photos(tmp_path, 2, 1000)
    page.context.clear_cookies()
    page.set_input_files("#add-files", paths)
    page.get_by_text("Sign in to continue").nth(1).wait_for()
    paths[0].unlink()
    page.locator(".failed", has_text="changed or removed on your device").wait_for()
    page.screenshot(path=tmp_path / "signed-out.png")
    with page.context.expect_page() as opened:
        page.get_by_text("Sign in to continue").click()
    sign_in(opened.value, "ann")
    page.get_by_text("1 added, 1 failed").wait_for()


def test_uploads_follow_an_admins_rename_of_their_folder(person, cluster, tmp_path):
    page, paths = person("family", PHONE), photos(tmp_path, 40, 300_000)
    renamed = []

    def rename_before_the_tenth_file(route):
        if route.request.method == "PUT" and not renamed:
            renamed.append(
                cluster.first.client.command("mv", {"old": "family", "new": "Our #1 home", "with_rights": True})
            )
        route.continue_()

    page.route(lambda url: "/actions/upload" in url and paths[9].name in url, rename_before_the_tenth_file)
    page.set_input_files("#add-files", paths)
    page.locator(".uploads .done", has_text="40 added").wait_for(timeout=FAILOVER_MS)
    page.screenshot(path=tmp_path / "renamed.png")
    page.click(".uploads a:text('Our #1 home')")
    wait_for_entries(page, 40)
    assert "family" not in [entry["name"] for entry in cluster.status()["entries"]]


def drop_folder_and_interrupt(page, tmp_path, action):
    """Upload a folder of 20 files, and run an action once some of them have arrived."""
    photos(tmp_path / "trip", 20, 1000)
    puts = []

    def act_before_the_tenth_file(route):
        if route.request.method == "PUT":
            puts.append(route.request.url)
            if len(puts) == 10:
                action()
        route.continue_()

    page.route(lambda url: "/actions/upload" in url, act_before_the_tenth_file)
    page.set_input_files("#add-folder", tmp_path / "trip")


def test_a_dropped_folder_that_is_renamed_stays_whole(person, cluster, tmp_path):
    page, move = person("dan"), {"old": "dan/trip", "new": "dan/Rome"}
    drop_folder_and_interrupt(page, tmp_path, lambda: cluster.first.client.command("mv", move))
    page.locator(".uploads .done", has_text="20 added").wait_for()
    page.get_by_text("The folder dan/trip was renamed").wait_for()
    wait_for_entries(page, 1)
    page.click(".uploads a:text('dan/Rome')")
    wait_for_entries(page, 20)


@pytest.mark.parametrize("now", [False, True])
def test_a_dropped_folder_that_is_deleted_stops_its_upload(person, cluster, tmp_path, now):
    name = "eve" if now else "fay"
    page, removal = person(name), {"path": f"{name}/trip", "now": now}
    drop_folder_and_interrupt(page, tmp_path, lambda: cluster.first.client.command("rm", removal))
    page.get_by_text(re.compile(r"\d+ added, 1\d failed")).wait_for()
    assert f"The folder {name}/trip was moved, renamed or deleted" in page.inner_text(".uploads")
    assert not cluster.first.client.command("list", {"path": name})["entries"]


def test_five_people_upload_200_photos_each(person, tmp_path):
    chosen = {person(f"user{number}"): photos(tmp_path / str(number), 200, 20_000) for number in range(5)}
    for page, paths in chosen.items():
        page.set_input_files("#add-files", paths)
    for page, paths in chosen.items():
        assert_arrived(page, paths)


def test_a_stalled_upload_continues_and_starts_again_if_its_checkpoint_is_gone(person, address, cluster, tmp_path):
    page, paths = person("bob", PHONE), photos(tmp_path, 1, 5_000_000)
    address.goes_silent_at = lambda _data: address.sent_bytes > 2_000_000
    page.set_input_files("#add-files", paths)
    page.get_by_text("The upload will continue by itself").wait_for()
    page.locator(".lost", has_text="No connection to the pool").wait_for()
    page.screenshot(path=tmp_path / "stalled.png")

    def promise_a_checkpoint(route):
        if route.request.method == "GET":
            answer = route.fetch()
            route.fulfill(response=answer, json={**answer.json(), "offset": 1 << 20})
        else:
            route.continue_()

    page.route(lambda url: "/actions/upload" in url and "name=" in url, promise_a_checkpoint)
    address.lead_to(cluster.first)
    assert_arrived(page, paths)


def test_uploads_finish_on_another_machine_after_an_answer_was_lost(person, address, cluster, tmp_path):
    page, paths, answers = person("cy"), photos(tmp_path, 12, 2_500_000), []
    successor = cluster.demo.nodes[2]
    # The cookie's name has the node's port, which real machines have in common.
    (cookie,) = [each for each in page.context.cookies() if each["name"] == f"ralnode-{cluster.first.ports.page}"]
    page.context.add_cookies([{**cookie, "name": f"ralnode-{successor.ports.page}"}])
    wait_for(lambda: "/sign-in" not in page.request.get(f"http://127.0.0.1:{successor.ports.page}/files").url)

    def is_sixth_answer(data):
        answers.append(data.startswith(b"HTTP/1.1 201"))
        return sum(answers) >= 6

    address.goes_silent_at = is_sixth_answer
    page.set_input_files("#add-files", paths)
    wait_for(address.silence.is_set)
    cluster.first.kill()
    address.lead_to(successor)
    assert_arrived(page, paths)
    page.locator("main:not(.stale)").wait_for()
