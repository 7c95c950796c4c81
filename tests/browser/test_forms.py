"""Every form of the page is sent with a wrong value, and twice with a right one.

The node's event log shows whether an action was repeated. The page's table of routes shows whether a form was left out.
"""

import re
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlsplit

import pytest
from starlette.routing import compile_path
from waits import wait_for

from ralnode_ui_web.actions import ACTIONS
from ralnode_ui_web.route_rights import _NEEDS

PASSWORD = "a long password"
SECOND_TAP = """(() => {
  // The first tap reaches the node and its page is fetched, but the second tap replaces that page.
  const send = fetch;
  window.fetch = async (url, options) => {
    if (options?.method === "POST") await (await send(url, options)).text();
    return send(url, options);
  };
  const tapped = new WeakSet();
  addEventListener("submit", async (event) => {
    const { target: form, submitter } = event;
    if (event.defaultPrevented || form.getAttribute("method") !== "post" || tapped.delete(form)) return;
    event.preventDefault();
    const body = new URLSearchParams(new FormData(form, submitter));
    await (await send(submitter.getAttribute("formaction") ?? form.getAttribute("action"), { method: "POST", body })).text();
    tapped.add(form);
    form.requestSubmit(submitter);
  });
})()"""
CHOICES = """(form) => Object.fromEntries([...form.elements]
  .filter((each) => each.name && !each.matches("button, [type=hidden], [type=password], [data-secret], [name=without]"))
  .map((each) => each.type === "checkbox" ? [`${each.name}=${each.value}`, each.checked] : [each.name, each.value]))"""
NOT_HERE = {
    "/api/v1/actions/{action}": "only programs use it",
    "/actions/upload": "test_uploads.py sends it",
    "/machines/{node}/accept-list": "it has no field, and appears only on a machine that was restored",
}


class Visitor:
    """Fills and sends forms in one browser, and checks each outcome."""

    def __init__(self, page, cluster):
        self.page, self.cluster, self.posted = page, cluster, set()
        page.add_init_script(SECOND_TAP)
        page.on("request", lambda sent: sent.method == "POST" and self.posted.add(urlsplit(sent.url).path))

    def open(self, path, *clicks):
        self.page.goto(self.cluster.address + path)
        for selector in clicks:
            self.page.locator(f"{selector} >> visible=true").first.click()

    def _fill(self, button, values):
        pressed = self.page.locator(f"button:text('{button}') >> visible=true").last
        form = pressed.locator("xpath=ancestor::form")
        for name, value in values.items():
            control = form.locator(f"[name={name}]:not([type=hidden])").first
            if value is True:
                control.check()
            elif control.evaluate("each => each.tagName") == "SELECT":
                control.select_option(value)
            else:
                control.evaluate("each => each.value = ''")  # in Firefox, `fill` appends to a number
                control.fill(value)
        self.page.evaluate("document.querySelector('.problem')?.remove()")
        return form, pressed

    def _actions(self):
        events = self.cluster.status()["events"]
        return [(each["unix_ms"], each["text"]) for each in events if re.search(r"(at|in from) 127", each["text"])]

    def refuse(self, button, wrong, **values):
        """Send a form whose field `wrong` is refused."""
        form, pressed = self._fill(button, values)
        choices, before = form.evaluate(CHOICES), self._actions()
        pressed.click()
        problem = self.page.locator("form .problem")
        assert not re.search(r"ralnode [a-z]|--[a-z]", problem.inner_text())
        returned = problem.locator("xpath=ancestor::form")
        assert returned.locator("[aria-invalid]").get_attribute("name") == wrong
        field_box, problem_box = returned.locator("[aria-invalid]").bounding_box(), problem.bounding_box()
        assert 0 < problem_box["y"] - field_box["y"] < 250
        self.page.wait_for_function(
            "() => document.getElementById('problem').getBoundingClientRect().top < innerHeight"
        )
        assert returned.evaluate(CHOICES).items() >= choices.items()
        assert all(text.startswith("failed sign-in") for _, text in set(self._actions()) - set(before))

    def ask(self, button, question, **values):
        """Send a form that leads to a confirmation."""
        self._fill(button, values)[1].click()
        self.page.wait_for_selector(f"h1:has-text('{question}')")

    def send(self, button, report, *, events=1, reloads=True, **values):
        """Send a form that acts, and return the secret of its result, if any."""
        before = self._actions()
        _, pressed = self._fill(button, values)
        pressed.evaluate("each => each.dataset.pressed = ''")
        pressed.click()
        self.page.wait_for_selector("[data-pressed]", state="hidden")
        self.page.wait_for_selector(f":is(.flashes, main):has-text('{report}')")
        secrets = self.page.locator(".secret").all_inner_texts()
        assert self.page.locator(".problem:visible").count() == 0
        if reloads:
            self.page.reload()
        assert not any(len(each) > 30 and each in self.page.content() for each in secrets)
        assert len(set(self._actions()) - set(before)) == events, (button, self._actions()[-3:])
        return secrets[0] if secrets else None


@pytest.fixture
def hook():
    calls = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            calls.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/hook", calls
        server.shutdown()


def change_files(admin):
    for name in ("own", "other"):
        admin.open("/files", "summary:text('New folder')")
        admin.refuse("Create", "name", name="letters.tar")
        admin.send("Try again", "Made the folder", name=name)
    for verb, source, report in (("Copy", "", "Copied"), ("Move", "/other", "Moved")):
        admin.open(f"/pick{source}?do={verb.lower()}&item=letters.tar&to={'own' if source else 'other'}")
        admin.refuse(f"{verb} here", "name", name="a/../b", keep_both=True)
        admin.send("Try again", report, name="")
    admin.open("/files/own/letters.tar", "summary:text('Rename')")
    admin.send("Rename", "Renamed", name="a")

    admin.open("/snapshots")
    admin.refuse("Add snapshot", "path", path="onw", name="first")
    admin.send("Add snapshot", "Added the snapshot", path="own")
    admin.open("/files/own", "#list [name=pick]")
    admin.send("Delete", "Undo", reloads=False)
    admin.send("Undo", "Brought back")
    admin.open("/files/own/a", "a:text('Delete')")
    admin.send("Delete", "It is in the trash")
    admin.open("/trash/own")
    admin.send("Bring back", "Brought back")
    admin.open("/files/own/a", "a:text('Delete')")
    admin.send("Delete", "It is in the trash")
    admin.open("/snapshots", "a:has-text('Restore')")
    admin.send("Restore", "Restored")
    admin.open("/snapshots", "a:has-text('Remove')")
    admin.send("Remove for good", "Removed the snapshot")

    admin.open("/files/holiday.mp4", "summary:text('Rename')")
    admin.refuse("Rename", "name", name="letters.tar")
    admin.ask("Replace it", "Replace letters.tar")
    admin.send("Replace", "Renamed")
    admin.open("/actions/empty")
    admin.send("Empty the trash", "Emptied the trash")
    admin.open("/settings/own")
    admin.refuse("Change", "keep", copies="3", keep="ages", sync="yes")
    admin.ask("Try again", "Change the settings", keep="30 days", sync="")
    admin.send("Change", "Changed the settings")


def manage_access(admin, guest):
    """The guest has another browser, and does not begin signed in."""
    new = {"password": PASSWORD, "again": PASSWORD}
    admin.open("/account/users", "#typed-rights summary")
    admin.refuse("Add user", "write", name="teen", write="onw", read="other", **new)
    admin.page.uncheck("[name=admin]")
    admin.send("Add user", "Added the user", write="own", **new)
    admin.open("/account/users/teen", "#typed-rights summary")
    admin.refuse("Save", "read", read="ohter")
    admin.send("Save", "Changed the user", read="")
    admin.open("/account/users/teen")
    guest.page.goto(admin.send("Create a reset link", "Give this link"))
    guest.refuse("Set password", "again", password=PASSWORD, again="another")
    guest.send("Set password", "Your password was changed", **new)
    guest.open("/account")
    guest.refuse("Change password", "current", current="wrong", **new)
    guest.send("Change password", "Your password was changed", current=PASSWORD, **new)

    guest.open("/account/keys")
    guest.refuse("Create key", "folder", name="phone", scope="read", folder="own/onw")
    assert guest.send("Create key", "not shown again", folder="own")
    guest.open("/account/keys", "summary:has-text('Remove')")
    guest.send("Remove", "was removed")
    guest.open("/account/links")
    guest.refuse("Create link", "path", path="own/b", expires="1h", password=PASSWORD)
    link = guest.send("Create link", "It has a password", path="own", password=PASSWORD)
    guest.send("Sign out", "Forgot your password", events=0)
    guest.page.goto(link)
    guest.refuse("Open", "password", password="wrong")
    guest.send("Open", "Download", events=0, password=PASSWORD)
    guest.open("/sign-in")
    guest.refuse("Sign in", "password", name="teen", password="wrong", remember=True)
    guest.send("Sign in", "Search", password=PASSWORD)
    guest.open("/account/links", "summary:has-text('Revoke')")
    guest.send("Revoke", "was revoked")
    guest.page.goto(admin.cluster.link())
    guest.send("Sign in", "machines online")

    admin.open("/account")
    admin.refuse("Set password", "again", role="viewer", password=PASSWORD, again="another")
    admin.send("Set password", "The viewer password is set", **new)
    admin.refuse("Create key", "scope", name="grafana", days="7")
    assert admin.send("Create key", "Your new key", scope=True)
    admin.open("/account", "summary:has-text('Remove')")
    admin.send("Remove", "was removed")
    admin.open("/account/users/teen", "summary:text('Remove this user')")
    admin.send("Remove teen", "Removed the user")


def notify(admin, url, calls):
    admin.open("/notifications", "summary:text('A phone')")
    admin.refuse("Add", "server", topic="topic", server="a b")
    admin.open("/notifications", "summary:text('Mail')")
    admin.refuse("Add", "server", to="a@example.org", server="a b", scheme="smtps", user="me")
    admin.open("/notifications", "summary:text('A webhook')")
    admin.refuse("Add", "url", url="no address", name="chat")
    admin.send("Add", "Added the target", url=url)
    admin.send("Send a test", "Sent a test")
    assert len(calls) == 1
    admin.send("Remove", "Removed the target")


def manage_machines(admin):
    status = admin.cluster.status()
    other = next(each for each in status["nodes"] if not each["is_me"])
    admin.open(f"/machines/{other['id']}")
    admin.refuse("Change", "capacity", capacity="500")
    admin.ask("Try again", "Change the capacity", capacity="160 MB")
    admin.send("Change", "now shares")
    for query, button, report in (
        ("share?readers=members", "Stop sharing", "Only"),
        ("planner?name=rendezvous", "Use it", "uses the planner"),
        (f"scrub?node={other['id']}", "Start", "The check of"),
        (f"drain?node={other['id']}", "Drain", other["name"]),
        (f"undrain?node={other['id']}", "Stop draining", "stores new files again"),
        (f"restart?node={other['id']}", "Restart", "is restarting"),
    ):
        admin.open(f"/actions/{query}&back=/account")
        admin.send(button, report)
    last = next(each for each in status["nodes"] if not each["is_me"] and each is not other)
    for action, report, liveness in (("Stop", "is stopping", "alive"), ("Forget", "was forgotten", "dead")):
        wanted = {"id": last["id"], "liveness": liveness}.items()
        wait_for(lambda wanted=wanted: any(wanted <= each.items() for each in admin.cluster.status()["nodes"]))
        admin.open(f"/actions/{action.lower()}?node={last['id']}&back=/account")
        admin.refuse(action, "typed", typed="another")
        admin.send(action, report, typed=last["name"])


def test_no_form_acts_twice_loses_a_choice_or_names_a_command(chromium, cluster, page, watch, hook):
    admin = Visitor(page, cluster)
    with watch.follow(chromium.new_context(viewport={"width": 390, "height": 800})) as context:
        guest = Visitor(context.new_page(), cluster)
        change_files(admin)
        manage_access(admin, guest)
    notify(admin, *hook)
    manage_machines(admin)
    patterns = {pattern for method, pattern in _NEEDS if method == "POST"} | {f"/actions/{each}" for each in ACTIONS}
    for pattern in patterns - NOT_HERE.keys():
        assert any(map(compile_path(pattern)[0].match, admin.posted | guest.posted)), pattern
