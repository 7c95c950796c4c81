"""`ralnode mv` says who gains and loses access. It asks a person, but no script, even one that runs in a terminal."""

import os
import pty
import shlex
import subprocess
from contextlib import suppress

from waits import LIMIT_SECONDS


def in_terminal(cli, arguments, typed, *, is_script=False, is_over_ssh=False):
    """Run a command with a terminal, and return what it shows. Like a prompt, this gives it a process group."""
    command = [*cli.program, *arguments]
    command = ["sh", "-c", f"{shlex.join(command)}; exit"] if is_script else command
    command = ["setsid", "--wait", *command] if is_over_ssh else command
    ours, theirs = pty.openpty()
    with os.fdopen(ours, "r+b", buffering=0) as terminal, os.fdopen(theirs, "rb") as device:
        terminal.write(typed)
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), device)
        subprocess.run(command, env=cli.environment(), process_group=0, timeout=LIMIT_SECONDS, check=False, **streams)
        device.close()
        shown = b""
        with suppress(OSError):  # a terminal ends with EIO
            while data := os.read(ours, 4096):
                shown += data
    return shown.decode()


def test_mv_moves_rights_or_says_first_who_loses(node):
    cli = node.cli
    (cli.home / "family").mkdir()
    for name in "abcd":
        (cli.home / "family" / name).write_text(name)
    cli.ok("add", "family")
    cli.ok("key", "add", "phone", "--scope", "write", "--folder", "family")

    def has_history(path):
        return any(each["root"] and each["path"] == path for each in node.ask("log", path="home")["versions"])

    cli.ok("mv", "family", "aside", "--leave-rights")
    assert "aside" not in cli.ok("key", "list").out
    assert "--dry-run" in cli("mv", "aside", "family", "--leave-rights", "--dry-run").err
    cli.ok("mv", "aside", "family", "--leave-rights")

    assert "same access" in cli.ok("mv", "family", "home", "--dry-run").out
    done = cli.ok("mv", "family", "home")
    assert done.out == "family is now home\n" and "The key phone will need the new path" in done.err

    shown = in_terminal(cli, ("mv", "home/a", "papers/"), b"n\n", is_script=True)
    assert shown.index("The key phone will lose access") < shown.index("home/a is now papers/a")
    assert "ralnode rm --trash home/a" in shown and has_history("home/a")

    assert "is now papers/d" in in_terminal(cli, ("mv", "home/d", "papers/"), b"n\n", is_over_ssh=True)

    assert "Nothing was changed" in in_terminal(cli, ("mv", "home/b", "papers/"), b"n\n")
    assert "is now papers/b" in in_terminal(cli, ("mv", "home/b", "papers/"), b"y\ny\n")
    assert not has_history("home/b")

    assert "confirm with --yes" in cli("mv", "home/c", "papers/", "--erase-history").err
    assert "is erased" in cli.ok("mv", "home/c", "papers/", "--erase-history", "--yes", "--json").json["notes"][-1]
    assert not has_history("home/c") and cli.ok("cat", "papers/c").out == "c"
