"""Runs command lines in forks of an interpreter that has already imported the command line.

Imports take most of a short command's time. A fork skips them, but unlike a call of `main()` in the test's own process,
it has its own pipes, environment, working directory and exit code, and it leaves no state for the next command.
"""

import atexit
import functools
import gc
import importlib
import json
import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress


def can_run(environment):
    """Tell whether a fork would honour this environment. The loader and the interpreter read some variables only once."""
    return not any(name.startswith(("LD_", "PYTHON", "LANG", "LC_", "TZ")) for name in environment)


def run(arguments, *, cwd, env, stdin, timeout_seconds):
    """Run `ralnode ARGUMENTS`, and return its exit code, standard output and standard error."""
    (in_read, in_write), (out_read, out_write), (err_read, err_write) = os.pipe(), os.pipe(), os.pipe()
    ours, theirs = socket.socketpair()
    request = {"arguments": arguments, "cwd": str(cwd), "env": env, "timeout_seconds": timeout_seconds}
    with ours, ThreadPoolExecutor(3) as threads:
        with theirs:
            socket.send_fds(_server(), [b"\0"], [in_read, out_write, err_write, theirs.fileno()])
        for descriptor in (in_read, out_write, err_write):
            os.close(descriptor)
        ours.sendall(json.dumps(request).encode())
        ours.shutdown(socket.SHUT_WR)
        threads.submit(_write, in_write, stdin)
        out, err = threads.submit(_read, out_read), threads.submit(_read, err_read)
        code = int(_read(os.dup(ours.fileno())))
    if code == -signal.SIGALRM:
        raise subprocess.TimeoutExpired(arguments, timeout_seconds, out.result(), err.result())
    return code, out.result(), err.result()


def _write(descriptor, text):
    with suppress(BrokenPipeError), os.fdopen(descriptor, "w") as pipe:
        pipe.write(text)


def _read(descriptor):
    with os.fdopen(descriptor) as pipe:
        return pipe.read()


@functools.cache
def _server():
    """Start the interpreter that forks, and return the socket to it. It ends when this socket is closed."""
    ours, theirs = socket.socketpair()
    with theirs:
        process = subprocess.Popen([sys.executable, "-P", __file__], stdin=theirs, stdout=subprocess.DEVNULL, cwd="/")
    atexit.register(process.wait)
    atexit.register(ours.close)
    return ours


def _import_commands():
    from ralnode.cli import command_table, main, plugin_commands  # noqa: PLC0415

    os.environ.update([main.ONE_THREAD, main.SMALL_PAGES])
    bundled = [declare() for declare in plugin_commands.builtin_commands().values()]
    for command in [*command_table.CORE_COMMANDS.values(), *bundled]:
        if isinstance(command, command_table.BuiltinCommand):
            importlib.import_module(command.target.partition(":")[0])
    gc.freeze()
    return main.entry


def _serve():
    """Fork for each request. Return in the fork that is to run the command, after giving it the request's surroundings."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    with socket.socket(fileno=os.dup(0)) as requests:
        while True:
            _, descriptors, _, _ = socket.recv_fds(requests, 1, 4)
            if not descriptors:
                sys.exit()
            if os.fork() == 0:
                break
            for descriptor in descriptors:
                os.close(descriptor)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    *streams, caller = descriptors
    request = json.loads(_read(os.dup(caller)))
    if command := os.fork():
        os.write(caller, b"%d" % os.waitstatus_to_exitcode(os.waitpid(command, 0)[1]))
        os._exit(0)
    for number, descriptor in enumerate(streams):
        os.dup2(descriptor, number)
    for descriptor in descriptors:
        os.close(descriptor)
    # Python noted at its start whether the earlier streams could seek.
    sys.stdin, sys.stdout = (
        open(number, mode, encoding=old.encoding, errors=old.errors, closefd=False)  # noqa: SIM115
        for number, mode, old in ((0, "r", sys.stdin), (1, "w", sys.stdout))
    )
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["env"])
    sys.argv[1:] = request["arguments"]
    signal.alarm(request["timeout_seconds"])


if __name__ == "__main__":
    entry = _import_commands()
    _serve()
    entry()
