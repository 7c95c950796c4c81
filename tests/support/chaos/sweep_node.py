"""The node of the error sweep: a real process, forked from one that has imported everything and loaded the plugins.

Import this module before any part of the node, since it shortens timers that are read on import.
"""

import gc
import importlib
import json
import os
import shutil
import signal
import sys
import traceback
from contextlib import closing, suppress
from http.client import HTTPException

from ralnode.api import lanserver
from ralnode.core import limits

lanserver.LOOK_SECONDS = 0.05
limits.USAGE_SECONDS_MIN = 0.05
limits.USAGE_SECONDS_MAX = limits.SAVE_RETRY_SECONDS = 0.25
limits.PROBE_SECONDS = limits.FAULT_SECONDS = 0.25

from ralnode.cli.client import NodeClient, UnixConnection  # noqa: E402
from ralnode.cli.context import load_plugins  # noqa: E402
from ralnode.core.config import effective  # noqa: E402
from ralnode.node.main import NodeProcess  # noqa: E402
from ralnode_command_demo.processes import free_ports  # noqa: E402

_ANSWER_SECONDS = 5


class ForkedNode:
    """One data folder, and the process that has it now. The caller must have no other thread when it calls `launch`."""

    def __init__(self, folder):
        self.folder, self.data = folder, folder / "data"
        self.client = NodeClient([folder / "sock"])
        self.settings = ""
        """More lines for the table [node]."""
        self.webdav_port = self.exit_code = self._pid = None
        self._log_start, self._plugins = 0, load_plugins()

    def wipe(self):
        self.kill()
        shutil.rmtree(self.data, ignore_errors=True)
        (self.folder / "log").write_text("")

    def launch(self):
        """Start the process without waiting for it."""
        self.webdav_port, self.exit_code = free_ports(1)[0].page, None
        (self.folder / "ralnode.toml").write_text(f"""
            [node]
            {self.settings}
            name = "a"
            data_dir = "{self.data}"
            capacity = "100 MB"
            disk_floor = "64 MiB"
            listen_host = "127.0.0.1"
            transport_port = 0
            gossip_port = 0
            [use]
            discovery = []
            ui = []
            service = []
            gateway = ["webdav"]
            [gateway.webdav]
            port = {self.webdav_port}
        """)
        (self.folder / "sock").unlink(missing_ok=True)
        self._log_start = (self.folder / "log").stat().st_size
        sys.stdout.flush()
        self._pid = os.fork()
        if not self._pid:
            code = 1
            try:
                code = self._run()
            except BaseException:
                traceback.print_exc()
            finally:
                sys.stderr.flush()
                os._exit(code)

    def _run(self):
        log = os.open(self.folder / "log", os.O_WRONLY | os.O_APPEND)
        for descriptor in (1, 2):
            os.dup2(log, descriptor)
        environ, known = {"HOME": str(self.folder)}, set(sys.modules)
        settings = effective.load(environ, None, self.folder / "ralnode.toml")
        code = NodeProcess(settings, self._plugins, environ, self.folder / "sock").run()
        (self.folder / "modules").write_text(" ".join(name for name in sys.modules if name not in known))
        return code

    def warm_up(self):
        """Import what the last process had to import, so that the next ones need not. It must have been stopped."""
        for name in (self.folder / "modules").read_text().split():
            with suppress(ImportError):
                importlib.import_module(name)
        gc.freeze()  # or each child would copy the pages that the collector visits

    @property
    def is_running(self):
        if self._pid and (ended := os.waitpid(self._pid, os.WNOHANG))[0]:
            self._pid, self.exit_code = None, os.waitstatus_to_exitcode(ended[1])
        return self._pid is not None

    def terminate(self):
        if self.is_running:
            os.kill(self._pid, signal.SIGTERM)

    def kill(self):
        if self.is_running:
            os.kill(self._pid, signal.SIGKILL)
            os.waitpid(self._pid, 0)
            self._pid = None

    def log(self):
        return (self.folder / "log").read_text(errors="replace")

    def new_log(self):
        """Return what the node has logged since its last start."""
        return (self.folder / "log").read_bytes()[self._log_start :].decode(errors="replace")

    def status(self):
        """Return the status, or None if none comes."""
        connection = UnixConnection(self.folder / "sock", _ANSWER_SECONDS)
        with suppress(OSError, HTTPException), closing(connection):
            connection.request("POST", "/v1/command/status?old_keys=false", "{}")
            answer = connection.getresponse()
            return json.loads(answer.read()) if answer.status == 200 else None
        return None
