"""One machine's table of names, with the few steps of the model of renames.

The last release runs this file too, as a program that answers pickled calls on its standard streams. So it imports
nothing that only this version has.
"""

import hashlib
import pickle
import subprocess
import sys
from pathlib import Path

from ralnode.api import RalnodeError
from ralnode.dag import cid
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.store import NamespaceStore


def root_of(label):
    return cid.raw_key(hashlib.sha256(str(label).encode()).digest())


class Machine:
    def reset(self, number):
        self.names = NamespaceStore(":memory:", bytes([number]) * 32, f"n{number}", bytes(4))

    def _try(self, work, now_ms):
        try:
            self.names.change(work, now_ms)
        except RalnodeError:
            return False
        return True

    def put(self, path, label, now_ms):
        content = Content(Kind.FILE, root_of(label), 100, 100, 1, 100)
        return self._try(lambda batch: batch.put(path, content), now_ms)

    def move(self, old, new, now_ms):
        return not self.names.table.exists(new) and self._try(lambda batch: batch.move(old, new), now_ms)

    def delete(self, path, now_ms):
        return self._try(lambda batch: batch.delete(path), now_ms)

    def empty_trash(self, now_ms):
        self._try(lambda batch: batch.empty_trash(), now_ms)

    def expire(self, now_ms):
        self.names.expire_trash(now_ms, now_ms)

    def restart(self, token):
        self.names._begin(self.names.table, token, 0)

    def vector(self):
        return dict(self.names.version_vector())

    def delta_for(self, vector):
        return self.names.delta_for(vector)

    def merge(self, delta, now_ms):
        self.names.merge(delta, now_ms)

    def files(self):
        """Return the content of each file that is shown, by its path."""
        return {path: row.content.root for path, row in self.names.txn.everything() if row.content.root}

    def close(self):
        self.names.close()


class ReleasedMachine:
    """A `Machine` in a process of another Python, which has a release installed."""

    def __init__(self, python):
        command = [python, "-I", Path(__file__)]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def __getattr__(self, name):
        def call(*arguments):
            pickle.dump((name, arguments), self._process.stdin)
            self._process.stdin.flush()
            return pickle.load(self._process.stdout)

        return call

    def end(self):
        self._process.communicate()


if __name__ == "__main__":
    machine = Machine()
    while sys.stdin.buffer.peek():
        name, arguments = pickle.load(sys.stdin.buffer)
        pickle.dump(getattr(machine, name)(*arguments), sys.stdout.buffer)
        sys.stdout.buffer.flush()
