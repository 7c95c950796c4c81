"""Starts commands and nodes as forks of an interpreter that has already imported the product.

Imports take most of the time of a short command and of a node's start. A fork skips them. Unlike a call of `main()` in the
test's own process, it is a child process with its own streams, environment, working directory and exit code. All forks of
one test process share a hash seed, so the rolling upgrade, the audit and the household still start real programs.
A fork hashes new passwords at a low cost.

`popen` and `run` stand in for `subprocess.Popen` and `subprocess.run`. They start the real program whenever a fork might
behave differently.
"""

import atexit
import ctypes
import functools
import gc
import importlib
import json
import os
import pkgutil
import signal
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

from harness.host_guard import SKIP_STOPPED_FORK, HostGuard

replaced_programs = []
"""The beginnings of the command lines that a fork may run. tests/conftest.py sets them for each test."""
guard = None
"""The `HostGuard` of the test process, which each fork installs too."""

_SERVER_ENVIRONMENT = dict(os.environ)
_PREFIXES_READ_AT_START = ("LD_", "PYTHON", "LANG", "LC_", "TZ", "TMPDIR")
"""The beginnings of the variables that the loader, the interpreter or an import reads only once."""
_SUPPORTED_OPTIONS = {"cwd", "env", "stdin", "stdout", "stderr", "text", "encoding", "errors", "start_new_session"}
_ENTRY_POINT_GROUPS = ("ralnode.plugins", "ralnode.extensions", "ralnode.commands")
_PR_SET_CHILD_SUBREAPER = 36
_REQUEST_BYTES_MAX = 1 << 17
_REQUEST_LOCK = threading.Lock()
_MEASURES_COVERAGE = "COVERAGE_PROCESS_CONFIG" in os.environ
_SAVE_AND_DIE = signal.SIGRTMIN
_SAVING_SECONDS_MAX = 10
_STOPPED_BY_GUARD = 113
"""The exit code of a fork whose test must be skipped."""
_exit_codes = []
"""In a fork, this holds the exit code once the command has returned."""


def popen(args, **options):
    """Start a command line as `subprocess.Popen` does, in a fork if one can run it."""
    words = [os.fspath(word) for word in args]
    for program in replaced_programs:
        if words[: len(program)] == list(program) and _can_fork(words, options):
            return _Fork(words[len(program) :], **options)
    return subprocess.Popen(args, **options)


def run(args, *, input=None, capture_output=False, timeout=None, check=False, **options):
    """Run a command line to its end as `subprocess.run` does, in a fork if one can run it."""
    if input is not None:
        options["stdin"] = subprocess.PIPE
    if capture_output:
        options["stdout"] = options["stderr"] = subprocess.PIPE
    with popen(args, **options) as process:
        try:
            out, err = process.communicate(input, timeout)
        finally:
            process.kill()
    done = subprocess.CompletedProcess(args, process.returncode, out, err)
    if check:
        done.check_returncode()
    return done


def _can_fork(words, options):
    """Tell whether a fork would treat this command line and these options of `Popen` as a new interpreter does."""
    environment = options.get("env") or os.environ
    changed = [name for name, value in environment.items() if _SERVER_ENVIRONMENT.get(name) != value]
    if any(name.startswith(_PREFIXES_READ_AT_START) for name in changed):
        return False
    output = options.get("stdout")
    writes_to_terminal = isinstance(output, int) and output >= 0 and os.isatty(output)
    fits_a_request = len(json.dumps([words, dict(environment)], default=str)) < _REQUEST_BYTES_MAX // 2
    return options.keys() <= _SUPPORTED_OPTIONS and fits_a_request and not writes_to_terminal


class _Fork(subprocess.Popen):
    """`ralnode ARGUMENTS` in a fork. `Popen` makes the pipes and waits for the process, and only the start differs."""

    def __init__(self, arguments, *, cwd=None, env=None, start_new_session=False, **options):
        self._request = {
            "arguments": arguments,
            "cwd": str(Path(cwd or ".").absolute()),
            "env": {name: os.fspath(value) for name, value in (os.environ if env is None else env).items()},
            "start_new_session": start_new_session,
            "guard": vars(guard),
        }
        self._has_skipped_test = False
        super().__init__(arguments, **options)

    def _execute_child(self, *parameters):
        pipes = parameters[10:16]
        child_in, _, _, child_out, _, child_err = pipes
        streams = [number if end == -1 else end for number, end in enumerate((child_in, child_out, child_err))]
        with _REQUEST_LOCK, _adopting_orphans():
            server = _server(_user_and_namespaces())
            socket.send_fds(server, [json.dumps(self._request).encode()], streams)
            self.pid = int(server.recv(32))
        self._child_created = True
        self._close_pipe_fds(*pipes)

    def poll(self):
        return self._skip_if_stopped(super().poll())

    def wait(self, timeout=None):
        return self._skip_if_stopped(super().wait(timeout))

    def _skip_if_stopped(self, exit_code):
        """Return the exit code, or skip the test if the guard has ended the fork. It skips once, so that clean-up works."""
        if exit_code == _STOPPED_BY_GUARD and not self._has_skipped_test:
            import pytest  # noqa: PLC0415

            self._has_skipped_test = True
            pytest.skip(SKIP_STOPPED_FORK)
        return exit_code

    def send_signal(self, number):
        """Send a signal. While coverage is measured, the fork may save its data before SIGKILL ends it."""
        if number == signal.SIGKILL and _MEASURES_COVERAGE:
            super().send_signal(_SAVE_AND_DIE)
            with suppress(subprocess.TimeoutExpired):
                self.wait(_SAVING_SECONDS_MAX)
        super().send_signal(number)


@contextmanager
def _adopting_orphans():
    """Let this process become the parent of a fork, so that it gets the exit code and counts the CPU time."""
    prctl = ctypes.CDLL(None).prctl
    prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        prctl(_PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


def _user_and_namespaces():
    """Return the calling thread's user ID, network namespace and mount namespace. A request cannot carry them."""
    namespaces = Path("/proc/thread-self/ns")
    return os.geteuid(), (namespaces / "net").readlink(), (namespaces / "mnt").readlink()


@functools.cache
def _server(_cache_key):
    """Return the socket to the interpreter that forks. The first call with each key starts such an interpreter.

    The interpreter ends when its socket is closed.
    """
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    command = [sys.executable, "-m", __name__]
    support = Path(__file__).parents[1]
    with theirs:
        process = subprocess.Popen(
            command, stdin=theirs, stdout=subprocess.DEVNULL, cwd=support, env=_SERVER_ENVIRONMENT
        )
    atexit.register(process.wait)
    atexit.register(ours.close)
    return ours


def _import_product():
    """Import the core and the bundled plugins, and return the program's entry point."""
    from importlib.metadata import entry_points  # noqa: PLC0415

    from ralnode.cli import main  # noqa: PLC0415

    os.environ.update([main.ONE_THREAD, main.SMALL_PAGES])
    gc.disable()
    points = [point for group in _ENTRY_POINT_GROUPS for point in entry_points(group=group)]
    plugins = {point.module.partition(".")[0] for point in points}
    for package in map(importlib.import_module, ["ralnode", *sorted(plugins)]):
        _import_submodules(package)
    gc.freeze()
    gc.enable()
    return main.entry


def _import_submodules(package):
    for found in pkgutil.iter_modules(getattr(package, "__path__", [])):
        if found.name not in ("__main__", "testing", "thumbnail_worker"):
            _import_submodules(importlib.import_module(f"{package.__name__}.{found.name}"))


def _make_passwords_cheap():
    """Lower the cost of new password hashes, which is otherwise a third of a second. Each record names its own cost."""
    from ralnode.access import passwords  # noqa: PLC0415

    passwords._N = passwords.DUMMY_RECORD["n"] = 16


def _prepare_coverage():
    """Save what the imports have reached, so that no fork repeats it, and let forks handle `_SAVE_AND_DIE`."""
    from coverage import Coverage  # noqa: PLC0415

    def save_and_die(*_):
        Coverage.current().save()
        os.kill(os.getpid(), signal.SIGKILL)

    Coverage.current().save()
    signal.signal(_SAVE_AND_DIE, save_and_die)


def _serve():
    """Fork for each request, and answer with the fork's pid. Only a fork returns, with its request and its streams."""
    with socket.socket(fileno=os.dup(0)) as caller:
        while True:
            request, streams, _, _ = socket.recv_fds(caller, _REQUEST_BYTES_MAX, 3)
            if not request:
                os._exit(0)
            pid = _fork_orphan()
            if pid == 0:
                return json.loads(request), streams
            for stream in streams:
                os.close(stream)
            caller.send(b"%d" % pid)


def _fork_orphan():
    """Fork twice, and return the grandchild's pid, or 0 in the grandchild.

    The child in between has ended when the pid is returned, so the test process has adopted the grandchild.
    """
    reading, writing = os.pipe()
    between = os.fork()
    if between == 0:
        pid = os.fork()
        if pid:
            os.write(writing, b"%d" % pid)
            os._exit(0)
    else:
        os.waitpid(between, 0)
        pid = int(os.read(reading, 32))
    os.close(reading)
    os.close(writing)
    return pid


def _apply_request(request, streams):
    """Give this process the streams, folder, environment and arguments of a request."""
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    # Open these anew, because the old objects remember whether the server's streams could seek.
    sys.stdin, sys.stdout = (
        open(number, mode, encoding=old.encoding, errors=old.errors, closefd=False)  # noqa: SIM115
        for number, mode, old in ((0, "r", sys.stdin), (1, "w", sys.stdout))
    )
    if request["start_new_session"]:
        os.setsid()
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["env"])
    sys.argv[1:] = request["arguments"]
    HostGuard(**request["guard"]).install(skip=lambda _reason: os._exit(_STOPPED_BY_GUARD))


def _run(entry):
    """Run the program, and note a command's exit code for `_exit_early`.

    A node ends as a real process does, so that the tests see a crash during its last steps.
    """
    try:
        entry()
    except SystemExit as end:
        if isinstance(end.code, int) and "run" not in sys.argv and not _MEASURES_COVERAGE:
            _exit_codes.append(end.code)
        raise


def _exit_early():
    """End a command after its threads and its other exit handlers, but before Python takes its modules apart.

    A fork holds the whole product, and would copy every page of it. That costs more than most commands do.
    """
    if not _exit_codes:
        return
    with suppress(OSError, ValueError):  # Python's own exit reports a stream that cannot be flushed
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(_exit_codes[0])


if __name__ == "__main__":
    del sys.path[0]  # the product must not find the modules of the tests
    atexit.register(_exit_early)  # the first handler runs last
    entry = _import_product()
    _make_passwords_cheap()
    if _MEASURES_COVERAGE:
        _prepare_coverage()
    _apply_request(*_serve())
    _run(entry)
