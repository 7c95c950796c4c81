"""A family uses a pool of three machines with a real systemd, from a fourth that has Chromium, Avahi and smbclient.

Two users work in one folder through SMB and the page while an administrator renames it. Then the machine that holds the
pool's name is switched off during an upload. tests/system/systemd-test runs this file, which needs what guide_lab.py needs.
The trials of standby_lab.py follow, on fresh machines.
"""

import hashlib
import json
import re
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from playwright.sync_api import sync_playwright
from waits import wait_for

from ralnode_smb.samba import INSTALL_COMMAND
from services import standby_lab
from services.guide_lab import PATIENCE_SECONDS, boot_lab

POOL = ("nas", "attic", "garage")
URL = "http://ralnode.local:9080"
PASSWORD = "correct horse battery"


class Family:
    """The machines, and the SHA-256 of each file that somebody was told is stored."""

    def __init__(self, lab):
        self._lab = lab
        self.stored = {}
        self.smb_server = ""

    def run(self, machine, command, check=True):
        words = [self._lab.entrance(machine), f"set -eo pipefail; {command}"]
        done = subprocess.run(words, input="", capture_output=True, text=True, timeout=5 * PATIENCE_SECONDS)
        assert not (check and done.returncode), f"{machine}$ {command}\n{done.stdout}{done.stderr}"
        return done.stdout

    def holder(self, asked):
        """Return the machine that holds the pool's name."""
        machines = json.loads(self.run(asked, "sudo ralnode address --json"))["machines"]
        return next(each["name"] for each in machines if each["is_holder"])

    def save_over_smb(self, user, share, name):
        """Save a file that holds its own name, and return whether Samba has confirmed it."""
        client = f"smbclient //{self.smb_server}/{share} --user '{user}%{PASSWORD}' -c 'put {name}'"
        is_saved = self.run("desktop", f"printf {name} >{name}; {client}; echo saved", check=False).endswith("saved\n")
        if is_saved:
            self.stored[name] = hashlib.sha256(name.encode()).hexdigest()
        return is_saved

    def upload(self, page, names, size_bytes):
        """Choose new files on a folder's page, without waiting for them."""
        make = f"for name in {' '.join(names)}; do head -c {size_bytes} /dev/urandom >$name; sha256sum $name; done"
        self.stored |= self._digests("desktop", make)
        browser = page.context.new_cdp_session(page)  # Playwright itself would look for the files on the host
        field = browser.send("Runtime.evaluate", {"expression": "document.getElementById('add-files')"})["result"]
        files = [f"/home/owner/{name}" for name in names]
        browser.send("DOM.setFileInputFiles", {"objectId": field["objectId"], "files": files})

    def _digests(self, machine, command):
        return {name: digest for digest, name in map(str.split, self.run(machine, command).splitlines())}

    def check_files(self, machine, folder):
        """Assert that the folder has exactly the confirmed files, apart from saves that Samba did not confirm."""
        command = f'cd "$(mktemp -d)"; sudo ralnode get {folder} >/dev/null; cd {folder}; sudo sha256sum *'
        found = self._digests(machine, command)
        found = {name: each for name, each in found.items() if name in self.stored or not name.endswith(".txt")}
        assert found == self.stored, sorted(found.items() ^ self.stored.items())

    def wait_for_copies(self):
        wait_for(lambda: all('"healthy"' in self.run(each, "sudo ralnode status --json | jq .health") for each in POOL))

    @contextmanager
    def browser(self):
        """Start the desktop's Chromium, which resolves the pool's name through that machine's Avahi."""
        with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
            launcher = Path(folder) / "chromium"
            launcher.write_text(f'#!/bin/bash\nexec {self._lab.entrance("desktop")} exec chromium "${{@@Q}}"\n')
            launcher.chmod(0o755)
            yield playwright.chromium.launch(executable_path=launcher)


def set_up(family):
    family.run("desktop", "sudo DEBIAN_FRONTEND=noninteractive apt-get install -y chromium libnss-mdns avahi-daemon")
    family.run("desktop", "sudo systemctl start dbus avahi-daemon")
    for machine in POOL:
        family.run(machine, "sudo ./ralnode install --now")
    code = json.loads(family.run("nas", "sudo ralnode invite --json"))["code"]
    for machine in POOL[1:]:
        family.run(machine, f"sudo ralnode join {code}")
    for user in ("boss --admin", "parent --write family", "teen --write family"):
        family.run("nas", f"echo {PASSWORD} | sudo ralnode user add {user} --password-stdin")
    family.run("nas", "sudo ralnode address set ralnode")
    holder = family.holder("nas")
    family.smb_server = min(set(POOL) - {holder})
    packages = INSTALL_COMMAND.removeprefix("sudo apt install ") + " avahi-daemon"
    # The page and SMB are to be used on different machines. The name would leave a holder that has no shares.
    for machine in (holder, family.smb_server):
        family.run(machine, f"sudo DEBIAN_FRONTEND=noninteractive apt-get install -y {packages}")
        family.run(machine, "sudo ralnode smb enable")


def sign_in(browser, user):
    """Return the page of the folder `family`, in a browser of the user's own that uploads a megabyte a second."""
    page = browser.new_context().new_page()
    page.set_default_timeout(1000 * PATIENCE_SECONDS)
    page.goto(f"{URL}/files/family")
    page.fill("#name", user)
    page.fill("#password", PASSWORD)
    page.press("#password", "Enter")
    page.wait_for_url(f"{URL}/files/family")
    network = {"offline": False, "latency": 0, "downloadThroughput": -1, "uploadThroughput": 1_000_000}
    page.context.new_cdp_session(page).send("Network.emulateNetworkConditions", network)
    return page


def wait_for_uploads(page):
    page.wait_for_selector(".uploads .done, .uploads .failed")
    assert not page.locator(".uploads .failed").count(), page.inner_text(".uploads")


def rename_during_work(family, pages):
    def save_until_renamed(user):
        numbers = count()

        def save_in_both_shares():
            family.save_over_smb(user, "family", f"{user}-{next(numbers)}.txt")
            return family.save_over_smb(user, "Household", f"{user}-{next(numbers)}.txt")

        wait_for(save_in_both_shares)

    users, boss = ("parent", "teen"), pages["boss"]
    for user in users:  # signing in to the page has given them SMB
        wait_for(lambda user=user: family.save_over_smb(user, "family", f"{user}.txt"))
    boss.click("summary:text-is('More')")
    boss.click("summary:text-is('Rename')")
    boss.fill("#new", "Household")
    boss.press("#new", "Enter")
    boss.wait_for_selector("article.sheet li:has-text('teen')")  # the page says first whose rights will follow
    with ThreadPoolExecutor() as threads:
        savers = threads.map(save_until_renamed, users)
        for user in users:
            family.upload(pages[user], [f"{user}-{number}.jpg" for number in range(20)], 1_500_000)
        pages["teen"].get_by_text(re.compile(r"Adding ([4-9]|1\d) of")).wait_for()
        boss.click("article button")
        list(savers)
    for user in users:
        wait_for_uploads(pages[user])
    family.wait_for_copies()
    listing = family.run("nas", "sudo ralnode ls -R")
    assert "family" not in listing, listing
    family.check_files("nas", "Household")
    print(f"ok    all {len(family.stored)} files of two users are in the folder that was renamed meanwhile", flush=True)


def read_cookies(page):
    """Return the values by name. Each page that is loaded postpones the expiry of the time zone's cookie."""
    return {cookie["name"]: cookie["value"] for cookie in page.context.cookies()}


def switch_off_during_upload(family, page):
    holder, cookies = family.holder("nas"), read_cookies(page)
    assert holder != family.smb_server
    page.goto(f"{URL}/files/Household")
    family.upload(page, ["film.jpg"], 30_000_000)
    page.locator(".uploads").get_by_text(re.compile(r"^[1-6]\d %")).wait_for()
    family.run(holder, "sudo ip link set eth0 down; sudo systemctl kill --signal=STOP ralnode")
    began = time.monotonic()
    wait_for(lambda: family.run("desktop", f"curl --fail --max-time 2 {URL}/healthz", check=False))
    print(f"ok    another machine answers for the name, after {time.monotonic() - began:.0f} s", flush=True)
    page.wait_for_selector(".uploads .paused")
    page.wait_for_selector(".uploads .paused", state="detached")
    print(f"ok    the open page has followed, after {time.monotonic() - began:.0f} s", flush=True)
    wait_for_uploads(page)
    assert page.url == f"{URL}/files/Household", page.url
    assert read_cookies(page) == cookies
    family.check_files(family.holder(family.smb_server), "Household")
    print("ok    the upload has finished at the same address, without a new sign-in", flush=True)


def main():
    with boot_lab((*POOL, "desktop")) as lab:
        family = Family(lab)
        set_up(family)
        with family.browser() as browser:
            pages = {user: sign_in(browser, user) for user in ("boss", "parent", "teen")}
            rename_during_work(family, pages)
            switch_off_during_upload(family, pages["teen"])
    standby_lab.main()


if __name__ == "__main__":
    main()
