"""Real mounts of real nodes, and the comparison of a mounted tree with one on a local disk."""

import hashlib
import os
import stat
import subprocess
from contextlib import contextmanager
from pathlib import Path

from command_line import cli_fork
from waits import LIMIT_SECONDS, unwatch_process, wait_for, watch_process

from mounting.requirements import needs_fuse_with

needs_fuse = needs_fuse_with()


class Mount:
    """A `ralnode mount` process on the machine of a `SpawnedNode`, as a context manager. `path` is its mount point."""

    def __init__(self, node, *flags, name="mnt", env=None):
        self.node, self.flags, self.env = node, flags, env or {}
        self.path, self.log = node.folder / name, node.folder / f"{name}.log"
        self.process = None

    def __truediv__(self, name):
        return self.path / name

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.kill()
        subprocess.run(["fusermount3", "-u", "-z", self.path], capture_output=True)
        assert "Traceback" not in self.read_log(), self.read_log()

    def start(self):
        """Mount, and wait until the file system answers."""
        invocation, count = self.node.invocation("mount", self.path, *self.flags), self.read_log().count("Press Ctrl-C")
        invocation["env"] |= self.env
        with self.log.open("ab") as log:
            self.process = cli_fork.popen(**invocation, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def is_ready():
            assert self.process.poll() is None, self.read_log()
            return self.read_log().count("Press Ctrl-C") > count

        wait_for(is_ready, what="the mount", explain=self.read_log, tolerated=())
        watch_process(self.process, self.read_log)
        return self

    def stop(self):
        """Unmount as Ctrl-C does, and return the exit code."""
        unwatch_process(self.process)
        self.process.terminate()
        return self.process.wait(LIMIT_SECONDS)

    def kill(self):
        if self.process is not None:
            unwatch_process(self.process)
            self.process.kill()
            self.process.wait()

    @contextmanager
    def receiving_less_than(self, size_bytes):
        """Assert that the mount's process reads less than this during the body, from the kernel and the node together."""
        counters = Path(f"/proc/{self.process.pid}/io")
        before = int(counters.read_text().split()[1])
        yield
        assert int(counters.read_text().split()[1]) - before < size_bytes

    def read_log(self):
        return self.log.read_text(errors="replace") if self.log.exists() else ""


def describe_tree(top, *, with_times=True):
    """Return all that a mount must preserve of each entry below a folder, by its relative path."""
    found = {}
    for folder, folders, files in os.walk(top):
        for path in (Path(folder, name) for name in (*folders, *files)):
            info = path.lstat()
            facts = {"mode": oct(info.st_mode), "owner": (info.st_uid, info.st_gid), "device": info.st_rdev}
            if with_times:
                facts["mtime"] = info.st_mtime_ns
            if stat.S_ISLNK(info.st_mode):
                facts["target"] = str(path.readlink())
            elif stat.S_ISREG(info.st_mode):
                facts |= {"size": info.st_size, "content": hashlib.sha256(path.read_bytes()).hexdigest()}
            if stat.S_ISREG(info.st_mode) or stat.S_ISDIR(info.st_mode):
                names = (name for name in os.listxattr(path) if name.startswith("user."))
                facts["xattrs"] = {name: os.getxattr(path, name) for name in names}
            found[str(path.relative_to(top))] = facts
    return found


def differences(one, other):
    """List the entries in which two results of `describe_tree` differ."""
    return [
        (path, one.get(path), other.get(path)) for path in sorted({*one, *other}) if one.get(path) != other.get(path)
    ]


def wait_for_tree(top, expected, *, with_times=True):
    """Wait until a folder, usually on another machine, has the `expected` result of `describe_tree`."""

    def differing():
        return differences(describe_tree(top, with_times=with_times), expected)

    wait_for(
        lambda: top.is_dir() and not differing(),
        explain=lambda: str(differing()[:5]),
        tolerated=(OSError,),
        pause_seconds=0.3,
    )
