"""Clients that write, overwrite and delete files through every entrance, and note the answers in the ledger."""

import json
import threading
import time
from collections import Counter
from http.client import HTTPException
from itertools import count
from random import Random

from pools.entrances import USABLE_ENTRANCES, Entrances
from samples.memory_dags import file_of
from stand_ins.webdav_drive import sign_in
from waits import LIMIT_SECONDS, wait_for

from chaos import originals
from chaos.auditor import COPIES, Complaint
from chaos.ledger import ABSENT, Change, digest_of
from ralnode.api import RalnodeError
from ralnode.dag import cid
from ralnode.dag.profile import V1_2025

DELETING = ("cli", "page", "s3", "webdav", "mount")
REFUSALS = (RalnodeError, OSError, HTTPException, AssertionError)
"""`Entrances` raises AssertionError for an unexpected HTTP status."""
SYNC_FOLDER = "synced"
_FILES_MAX = 40
_SIZES = (*[300, 5_000, 40_000] * 10, 300_000, 1_100_000)
"""The last has two leaves, and the one before it too when it comes in a CAR."""
_WAIT_SECONDS = 5
_WATCHER_SECONDS = 20
_DEFERRED_SECONDS = 3
"""A deletion in a mount is sent within a second. The rest is for its merge on a busy machine."""
_PAGE_KEY_DAYS = 3650
"""Faults can advance the date by more than a page key's default lifetime of 90 days."""
_DRAFT = "draft"
"""A watched file whose name begins so stays on the disk until it has been edited once."""
_TREE_SIZES = (*[300] * 30, 1_100_000)
"""The pool reads the last file from the watched folder until it has copied it."""


class NodeEntrances(Entrances):
    """The entrances of one node. The key for S3 and WebDAV belongs to the pool, the page's token to the node."""

    def __init__(self, node, secret):
        self.client, self._ports, self._folder, self._secret = node.client, node.gateway_ports, node.folder, secret
        request = {"action": "add", "name": "page", "scopes": ["admin"], "days": _PAGE_KEY_DAYS}
        self._token = self.client.command("token", request)["secret"]
        self._node = node
        self.await_open()

    def watched_page(self):
        """Return the page that lists the watched folders, or the error if the node gives none."""
        try:
            return self._ask("page", "GET", "/watched", {"authorization": f"Bearer {self._token}"})[1].decode()
        except REFUSALS as error:
            return repr(error)

    def delete(self, entrance, path):
        match entrance:
            case "cli":
                self.client.command("rm", {"path": path})
            case "page":
                headers = {"authorization": f"Bearer {self._token}", "content-type": "application/json"}
                self._ask("page", "POST", "/api/v1/actions/remove", headers, json.dumps({"path": path}).encode())
            case "s3":
                self.ask_s3("DELETE", f"/{path}")
            case "webdav":
                self._ask("webdav", "DELETE", f"/{path}", sign_in("write", self._secret))
            case "mount":
                (self._running_mount() / path).unlink()

    def _watcher(self, path, data, _halfway):
        """Keep the original, and take it for the answer when the node has the file. This works with every release."""
        originals.move_in(self._node, path, {path: data})
        root = cid.to_text(file_of(data, V1_2025).root)
        wait_for(lambda: time.sleep(0.3) or self.client.command("cid", {"path": path})["cid"] == root, _WATCHER_SECONDS)


def _deletes_original(node, change):
    """An earlier release is not believed, because it is known to call a folder up to date too early."""
    is_new_draft = change.before == ABSENT and f"/{_DRAFT}" in change.path
    return change.entrance == "watcher" and not node.is_old and not is_new_draft


class Workload:
    """Each request has a thread of its own, since a node that is frozen answers late."""

    def __init__(self, trial, seed):
        self._trial, self._dice, self._numbers = trial, Random(f"{seed}/workload"), count()
        secret = trial.nodes[0].client.command("token", {"action": "add", "name": "write", "scopes": ["write"]})
        self._clients = {node.name: NodeEntrances(node, secret["secret"]) for node in trial.nodes}
        current = [node for node in trial.nodes if not node.is_old]
        self._mounting = current[seed % len(current)] if current else None
        """The one node that gets a mount, since each is a process. It is never one of an earlier release."""
        self._usable = [each for each in USABLE_ENTRANCES if current or each != "mount"]
        self._threads = {}
        """By node and entrance."""
        self._deferred = {}
        """The deletion in a mount that may still be unsent, by its node's process. A later write there must send it."""
        self._entrances = []
        self.counts = Counter()
        """By entrance and outcome."""

    @property
    def is_idle(self):
        return not any(thread.is_alive() for thread in self._threads.values())

    def send(self):
        """Begin one request at some node that has answered lately. The entrances take turns."""
        dice, trial = self._dice, self._trial
        self._entrances = self._entrances or dice.sample(self._usable, len(self._usable))
        entrance, node = self._entrances.pop(), dice.choice(trial.nodes)
        node = self._mounting if entrance == "mount" else node
        running = self._threads.get((node.name, entrance))
        if not trial.auditor.statuses[node.name] or (running and running.is_alive()):
            return
        files = [each for each in trial.ledger.changes() if each.is_promised and each.after != ABSENT]
        is_deletion = entrance in DELETING and dice.random() < len(files) / _FILES_MAX
        if entrance == "watcher":  # over any other file it would write a conflict copy
            files = [each for each in files if (each.entrance, each.node) == (entrance, node.name)]
            files = [each for each in files if (node.watched / each.path).exists()]
        content = None if is_deletion else dice.randbytes(dice.choice(_SIZES))
        if files and (is_deletion or dice.random() < 0.3 + 0.5 * len(files) / _FILES_MAX):
            earlier = dice.choice(files)
            path, before = earlier.path, earlier.after
        else:
            folder = f"scans-{node.name}" if entrance == "watcher" else dice.choice(("docs", "photos", "photos/2026"))
            stem = dice.choice(("file", _DRAFT)) if entrance == "watcher" else "file"
            path, before = f"{folder}/{stem}{next(self._numbers)}", ABSENT
        change = Change(path, before, ABSENT if is_deletion else digest_of(content), node.name, entrance)
        thread = threading.Thread(target=self.request, args=(node, change, content, dice.random() < 0.3), daemon=True)
        self._threads[node.name, entrance] = thread
        thread.start()

    def send_tree(self, node, interface):
        """Begin to move a tree into a watched folder, and to delete it on the word of this one interface."""
        top = f"scans-{node.name}/tree{next(self._numbers)}"
        files = {f"{top}/{index}/scan": self._dice.randbytes(size) for index, size in enumerate(_TREE_SIZES)}
        thread = threading.Thread(target=self._request_tree, args=(node, top, files, interface), daemon=True)
        self._threads[node.name, "watcher"] = thread
        thread.start()

    def close(self):
        """End the mount."""
        for client in self._clients.values():
            client.close()

    def read(self, node, path):
        """Return the digest of a file as this node serves it."""
        return digest_of(self._clients[node.name].read(path))

    def request(self, node, change, content, waits):
        """Send one change, and note its answer. With `waits`, then ask for its copies."""
        trial, client = self._trial, self._clients[node.name]
        began_at, peers = time.monotonic(), trial.healthy_peers(node)
        earlier_deletion = self._deferred.get(node.process)
        try:
            if change.before != ABSENT and self.read(node, change.path) != change.before:
                return  # this node is behind, and the result would be a conflict
            if not trial.ledger.begin(change):
                return
            if change.entrance != "watcher":  # or a watcher might rightly bring the file back
                for each in trial.nodes:
                    (each.watched / change.path).unlink(missing_ok=True)
            if content is None:
                client.delete(change.entrance, change.path)
            elif _deletes_original(node, change):
                interfaces = Random(change.after).sample(list(originals.INTERFACES), len(originals.INTERFACES))
                self._hand_over(node, change.path, {change.path: content}, interfaces, _WATCHER_SECONDS)
            else:
                client.write(change.entrance, change.path, content)
        except REFUSALS as error:
            self.counts[change.entrance, "failed"] += 1
            trial.note(f"failed: {change}: {str(error)[:200]!r}")
            return
        if content is None and change.entrance == "mount" and not change.path.startswith(f"{SYNC_FOLDER}/"):
            self._await_deferred(node.process, change)
        is_exempt = node.is_old or change.entrance == "watcher"
        is_checked = not is_exempt and trial.has_had_two_healthy_hosts(node, peers, began_at)
        if is_checked:
            try:
                trial.auditor.check_answer(change)
                if content is not None and earlier_deletion and trial.ledger.is_latest(earlier_deletion):
                    trial.auditor.check_answer(earlier_deletion)
            except Complaint as complaint:
                if trial.has_had_two_healthy_hosts(node, peers, began_at):  # else a fault has struck during the check
                    trial.complaints.append(str(complaint))
                is_checked = False
        trial.ledger.acknowledge(change, is_on_two_hosts=is_checked)
        kind = "deletions" if content is None else "new files" if change.before == ABSENT else "overwrites"
        self.counts[change.entrance, kind] += 1
        trial.note(f"acknowledged: {change.path} = {change.after}, through {change.entrance} on {node.name}")
        if content is not None and change.path.startswith(f"{SYNC_FOLDER}/"):
            trial.auditor.note_waited(change)  # with `sync` the answer itself is the promise
        elif waits and content is not None:
            self._wait(node, change)

    def _await_deferred(self, process, change):
        """Let the time pass for which a deletion may be deferred. It then counts as answered, like any other change."""
        self._deferred[process] = change
        time.sleep(_DEFERRED_SECONDS)
        del self._deferred[process]

    def _request_tree(self, node, top, files, interface):
        changes = [Change(path, ABSENT, digest_of(content), node.name, "watcher") for path, content in files.items()]
        for change in changes:
            self._trial.ledger.begin(change)
        try:
            self._hand_over(node, top, files, [interface], LIMIT_SECONDS)
        except OSError as error:
            self._trial.complaints.append(f"in a pool without faults, {error}")
            return
        for change in changes:
            self._trial.ledger.acknowledge(change)

    def _hand_over(self, node, top, files, interfaces, seconds):
        originals.move_in(node, top, files)
        interface = originals.delete_when_safe(node, self._clients[node.name], top, interfaces, seconds)
        self._trial.note(f"BELIEVED {interface} on {node.name}, and deleted the original of {top}")
        self._trial.auditor.counts[f"originals deleted on the word of {interface}"] += len(files)

    def _wait(self, node, change):
        """Ask what `add --wait` asks."""
        deadline = time.monotonic() + _WAIT_SECONDS
        while time.monotonic() < deadline and (found := node.ask("copies", path=change.path)):
            if found.get("is_complete", found["copies"] >= COPIES):
                self._trial.auditor.note_waited(change)
                return
            time.sleep(0.3)
