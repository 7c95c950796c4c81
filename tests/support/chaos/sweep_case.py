"""Runs cases of the error sweep: `python -m chaos.sweep_case FOLDER`, under the shim, as `sweep` starts it.

It reads the name of a case, or "trace", from each line of its input, and writes one line of JSON for each.
"""

import errno
import json
import os
import re
import shutil
import signal
import sys
import threading
import time
import traceback
from contextlib import suppress
from copy import copy
from pathlib import Path

from waits import wait_for

from chaos import writeback
from chaos.shim import HANG, Scope, Shim
from chaos.sweep import STEPS, Case
from chaos.sweep_node import ForkedNode
from chaos.sweep_workload import REFUSALS, Workload, write_sources
from ralnode.api import Health
from ralnode.api.problems import DISK_KINDS

_TIMEOUT_SECONDS = float(os.environ.get("SWEEP_PATIENCE_SECONDS", "30"))
_COLD_SECONDS = 120
_QUIET_SECONDS = 0.03
"""After each step, so that what it began in the background counts as part of it."""
_HANG_SETTING = 'disk_timeout = "1s"'
_REASONS = re.compile(
    "Input/output error|Too many open files|Cannot allocate memory|Permission denied|No space left|"
    "disk I/O error|unable to open database|disk is full|out of memory|readonly database|does not answer|has not answered|"
    "cannot be read properly"
)
_BUG = re.compile("Traceback|a bug|Fatal Python error")
_REPAIR = r"rebuilt|reading all blocks again|started anew|rows were saved|(were|was) lost|list of files is missing"
_FALSE_ALARM = "the table of names seemed damaged, but is good when read again"
_SUSPICION = r"damaged|malformed|\. Stop the node and run"
"""No fault of the sweep damages anything. But to SQLite one read with EIO looks like damage, until it reads again."""


class Runner:
    def __init__(self, folder):
        self._node, self._shim = ForkedNode(folder), Shim(folder / "shim")
        self._trace, self._journal = folder / "trace", folder / "journal"
        self._sources = write_sources(folder / "sources")
        self._stopped_folder, self._stopped_workload = folder / "stopped", None
        """The state before the step "restart", which later cases begin with."""
        self._workload = self._request = None
        self._errors, self._timeout_seconds = [], _COLD_SECONDS

    def warm_up(self):
        self._begin()
        for step in STEPS[: STEPS.index("restart")]:
            self._do(step)
        shutil.copytree(self._node.data, self._stopped_folder)
        self._stopped_workload = self._workload
        self._node.warm_up()
        self._chars_under_fault = 0
        self._timeout_seconds = _TIMEOUT_SECONDS

    def trace(self):
        """Run the workload without a fault, and return the lines of the shim's trace for each step."""
        self._begin()
        calls = {}
        for step in STEPS:
            self._trace.write_text("")
            self._shim.record(calls=True)
            self._do(step)
            time.sleep(_QUIET_SECONDS)
            self._shim.record()
            calls[step] = self._trace.read_text().splitlines()
        self._stop()
        return calls

    def run(self, case):
        """Return whether the fault has struck. Raises AssertionError if the node has broken a promise."""
        self._begin(_HANG_SETTING if case.error == "hang" else "")
        self._shim.record(writes=case.call == "sync")
        earlier = STEPS[: STEPS.index(case.step)]
        if "stop" in earlier:
            shutil.copytree(self._stopped_folder, self._node.data)
            self._workload, earlier = copy(self._stopped_workload), earlier[earlier.index("stop") + 1 :]
        for step in earlier:
            self._do(step)
        error = HANG if case.error == "hang" else getattr(errno, case.error)
        self._shim.fail(error, Scope[case.scope.upper()], case.call, case.file, case.number)
        if case.step == "stop":
            has_struck = self._stop_under_fault(case)
        elif case.step in ("start", "restart"):
            has_struck = self._start_under_fault(case)
        else:
            has_struck = self._request_under_fault(case)
        if (case.call, case.scope) == ("sync", "disk"):  # the next process then finds what was never synced
            self._node.kill()
        self._chars_under_fault = len(self._node.read_log())
        self._shim.lift()
        if has_struck:
            self._recover(case)
        return has_struck

    def end(self):
        self._shim.lift()
        self._node.kill()
        self._shim.record()
        if self._request:
            self._request.join()
        return self._node.read_log()

    def _begin(self, settings=""):
        self._node.wipe()
        self._node.settings = settings
        self._journal.write_text("")
        self._workload, self._request, self._errors = Workload(self._node, self._sources), None, []

    def _do(self, step):
        {"start": self._start, "restart": self._start, "stop": self._stop}.get(step, lambda: self._send(step))()

    def _send(self, step):
        getattr(self._workload, "read" if step == "reread" else step)()

    def _try(self, step):
        try:
            self._send(step)
        except (*REFUSALS, AssertionError) as error:
            self._errors.append(error)

    def _start(self):
        self._node.launch()
        self._until(lambda: not self._node.is_running or self._node.status(), "it does not start")
        assert self._node.is_running, f"it does not start, and exits with {self._node.exit_code}"

    def _stop(self):
        self._node.terminate()
        self._until(lambda: not self._node.is_running, "it does not stop")
        assert self._node.exit_code == 0, f"it exits with {self._node.exit_code} when it is stopped"

    def _start_under_fault(self, case):
        node = self._node

        def has_logged_reason():
            return self._shim.has_struck and _REASONS.search(node.new_log())

        node.launch()
        self._until(
            lambda: not node.is_running or (case.error == "hang" and has_logged_reason()) or node.status(),
            "it neither starts nor says why",
        )
        if not node.is_running:
            assert node.exit_code > 1 and has_logged_reason(), f"it exits with {node.exit_code}, and does not say why"
        elif not (case.error == "hang" and has_logged_reason()) and self._has_struck():
            self._await_status(case)
        return self._shim.has_struck

    def _stop_under_fault(self, case):
        self._node.terminate()
        self._until(lambda: not self._node.is_running, "it does not stop")
        assert self._node.exit_code >= 0, f"it ends by signal {-self._node.exit_code}"
        return self._shim.has_struck

    def _request_under_fault(self, case):
        self._request = threading.Thread(target=self._try, args=(case.step,))
        self._request.start()
        hangs = case.error == "hang"
        self._until(lambda: not self._request.is_alive() or (hangs and self._shim.has_struck), "it does not answer")
        if self._has_struck():
            self._await_status(case)
        return self._shim.has_struck

    def _has_struck(self):
        deadline = time.monotonic() + 10 * _QUIET_SECONDS
        while not self._shim.has_struck and time.monotonic() < deadline:
            time.sleep(0.005)
        return self._shim.has_struck

    def _await_status(self, case):
        """A fault of the whole disk must be named, and that of one file as soon as a request suffers from it."""

        def is_named():
            assert self._node.is_running, f"it exits with {self._node.exit_code}"
            is_waiting = self._request and self._request.is_alive()
            is_harmless = case.scope == "file" and not (self._errors or is_waiting)
            is_quarantined = _is_damaged_segment(case) and self._shows_quarantine()
            return case.scope == "once" or is_harmless or is_quarantined or self._disk_problems()

        self._until(is_named, "the status does not name the fault", pause_seconds=0.1)

    def _shows_quarantine(self):
        """A lone node is "checking" for half a minute after its start, and only then calls a file unavailable."""
        health = (self._node.status() or {}).get("health")
        return "bad block in file" in self._node.read_log() and health in (Health.CHECKING, Health.UNAVAILABLE)

    def _disk_problems(self):
        nodes = (self._node.status() or {"nodes": ()})["nodes"]
        return [problem for node in nodes for problem in node["problems"] if problem["kind"] in DISK_KINDS]

    def _recover(self, case):
        """Go on as a user would: try again, restart, and try once more. Then check all that was acknowledged."""
        if self._request:
            self._until(lambda: not self._request.is_alive(), "it does not answer after the fault")
        again = [case.step] if self._request else []
        if self._node.is_running:
            self._until(lambda: not self._node.is_running or self._node.status(), "it hangs after the fault")
            for step in (*again, "late"):
                self._try(step)
            assert self._node.is_running or not again, f"it exits with {self._node.exit_code}"
        self._node.kill()
        self._node.settings = ""  # the fault is over, and a busy machine could exceed the short `disk_timeout`
        self._start()
        self._workload.read()
        for step in again if self._errors else ():
            self._try(step)
        self._workload.last()
        self._check_messages(case)
        assert not self._disk_problems(), f"after a restart the status still says {self._disk_problems()}"
        self._node.kill()
        self._shim.record()
        if dropped := writeback.drop_cache(self._journal.read_bytes(), self._node.data):
            with (self._node.folder / "log").open("a") as log:
                print(f"the sweep has dropped the cache of {dropped}", file=log)
            self._start()
            self._workload.read()

    def _check_messages(self, case):
        for error in self._errors:
            assert not isinstance(error, AssertionError), error
        log = self._node.read_log()
        log_under_fault, later_log = log[: self._chars_under_fault], log[self._chars_under_fault :]
        if case.error == "EIO":
            # If the fault ends between a failed read and the check of the disk, the node sees a read that failed once.
            later_log = later_log.replace(_FALSE_ALARM, "", 1)
        told = "\n".join([log_under_fault + later_log, *map(str, self._errors)])
        assert not (found := _BUG.search(told)), f"it speaks of a bug: {_line_of(found)}"
        may_suspect = (case.call, case.error, case.scope) == ("read", "EIO", "once") or _is_damaged_segment(case)
        wrong_words = _REPAIR if may_suspect else f"{_REPAIR}|{_SUSPICION}"
        if _is_damaged_segment(case):
            told = re.sub(r"blocks? here (were|was) lost", "", told)
        assert not (found := re.search(wrong_words, told)), f"it takes the fault for damage: {_line_of(found)}"
        assert _is_damaged_segment(case) or "bad block in file" not in told, "it has quarantined a good block"
        aside = [file.name for file in self._node.data.iterdir() if "damaged" in file.name]
        assert not aside, f"it has set {aside} aside"

    def _until(self, condition, otherwise, pause_seconds=0.01):
        def explain():
            return f"{otherwise} {list(map(str, self._errors)) or ''}".strip()

        wait_for(condition, self._timeout_seconds, explain=explain, tolerated=(), pause_seconds=pause_seconds)


def _is_damaged_segment(case):
    """Tell whether one segment gives EIO on a disk that works otherwise, for which its blocks are quarantined."""
    return (case.file, case.error, case.scope) == ("segments/N.car", "EIO", "file") and case.call in (
        "open",
        "fstat",
        "read",
    )


def _line_of(found):
    return found.string[found.string.rfind("\n", 0, found.start()) + 1 :].partition("\n")[0]


def _answer(runner, line):
    if line == "trace":
        return runner.trace()
    answer = {"has_struck": True, "complaint": ""}
    try:
        answer["has_struck"] = runner.run(Case.parse(line))
    except AssertionError as error:
        answer["complaint"] = str(error)
    except REFUSALS as error:
        answer["complaint"] = f"{traceback.extract_tb(error.__traceback__)[2].line} fails without a fault: {error}"
    finally:
        answer["log"] = runner.end()
    return answer


def main(folder):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the node is killed
    runner = Runner(folder)
    try:
        runner.warm_up()
        for line in sys.stdin:
            print(json.dumps(_answer(runner, line.strip())), flush=True)
    finally:
        with suppress(OSError):
            runner.end()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
