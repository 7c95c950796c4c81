"""The reader of watched folders in a process of its own, started as its socket unit starts it. Needs root."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from ralnode.internal.system.grants import ReaderGrant, read_grants, write_grants
from ralnode_watch.reader.client import ReaderAddress

ANNA, OTTO, NODE = 61001, 61002, 61003


class ReaderProcess:
    def __init__(self, socket_path, grants_file, node_uid=0):
        self.address = ReaderAddress(socket_path, grants_file)
        self._node_uid = node_uid
        self._process = None

    def start(self, wrapper=()):
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(self.address.socket))
            listener.listen()
            os.chown(self.address.socket, self._node_uid, -1)
            command = [sys.executable, "-m", "ralnode", "--watch-reader", str(self.address.grants.parent)]
            self._process = subprocess.Popen([*wrapper, *command], stdin=listener, start_new_session=True)
        return self

    def stop(self):
        if self._process:
            self.signal(signal.SIGKILL)
            self._process.wait()
            self._process = None
            self.address.socket.unlink()

    def signal(self, number):
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, number)

    def children(self):
        pid = self._process.pid
        return list(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))

    def grant(self, folder, **settings):
        grant = ReaderGrant(**{"user": "anna", "uid": ANNA, "gid": ANNA, "groups": [], "mounts": []} | settings)
        write_grants(self.address.grants, read_grants(self.address.grants) | {folder: grant})
        return grant


def write_as(uid, folder, files, mode=0o600):
    """Make files that belong to a user, in directories that only that user may enter."""
    for name, data in files.items():
        file = folder / name
        for directory in reversed([each for each in file.parents if not each.exists()]):
            directory.mkdir(0o700)
            os.chown(directory, uid, uid)
        file.write_bytes(data)
        file.chmod(mode)
        os.chown(file, uid, uid)
