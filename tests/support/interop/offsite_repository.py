"""A real restic repository, with the commands that copy a pool into it and restore one from it."""

import json
import os
import pty
import re
import select
import shlex
import shutil
import signal
import subprocess

from command_line import cli_fork
from mounting.requirements import needs_fuse_with
from pools.spawned_pool import write_tree
from waits import LIMIT_SECONDS

from interop.restic_keys import PASSWORD, make_repository
from ralnode_offsite.configuration import HOUSEHOLD_NAME

needs_tools = needs_fuse_with("restic")


class Repository:
    """A restic repository. Its `calls` are the subcommands and process ids of restic in the last restore."""

    def __init__(self, folder):
        self.folder, self.path, self.password = folder, folder / "repository", folder / "password"
        script = f'#!/bin/sh\necho "$1 $$" >>{folder}/calls\nexec {shutil.which("restic")} "$@"\n'
        write_tree(folder, {"password": f"{PASSWORD}\n".encode(), "bin/restic": script.encode()})
        (folder / "bin/restic").chmod(0o755)
        (folder / "tmp").mkdir()
        self.variables = {"RESTIC_REPOSITORY": str(self.path), "RESTIC_PASSWORD_FILE": str(self.password)}
        make_repository(self.path)

    @property
    def calls(self):
        return [line.split() for line in (self.folder / "calls").read_text().splitlines()]

    def restic(self, *arguments, cwd=None):
        return subprocess.check_output(["restic", "--no-cache", *arguments], env=os.environ | self.variables, cwd=cwd)

    def copy(self, machine):
        invocation = machine.invocation("--json", "offsite", "run")
        invocation["env"] |= self.variables
        return json.loads(cli_fork.run(**invocation, check=True, stdout=subprocess.PIPE).stdout)["id"]

    def save(self, files, tag="complete", records=None):
        """Add files to a local folder, and make a snapshot of it without a pool."""
        source = write_tree(self.folder / "source", files)
        write_tree(self.folder, records or {})
        targets = [".", *(f"../{name}" for name in records or ())]
        printed = self.restic("backup", "--host=ralnode", f"--tag={tag}", "--json", "--quiet", *targets, cwd=source)
        return json.loads(printed.splitlines()[-1])["snapshot_id"]

    def invocation(self, machine, *flags):
        (self.folder / "calls").write_text("")
        found = machine.invocation("--json", "offsite", "restore", self.path, "--password-file", self.password, *flags)
        found["env"] |= {"PATH": f"{self.folder}/bin:{os.environ['PATH']}", "TMPDIR": str(self.folder / "tmp")}
        return found | {"stdin": subprocess.DEVNULL, "text": True}

    def attempt(self, machine, *flags):
        done = subprocess.run(**self.invocation(machine, *flags), capture_output=True)
        assert "Traceback" not in done.stderr + machine.read_log()
        return done

    def restore(self, machine, *flags):
        done = self.attempt(machine, *flags)
        assert done.returncode == 0, done.stderr
        assert not is_unfinished(machine)
        return json.loads(done.stdout)["files"]

    def typed(self, *flags):
        """Return the command of a restore as its owner types it."""
        words = ["offsite", "restore", str(self.path), "--password-file", str(self.password), *flags]
        return f"sudo ralnode {shlex.join(words)}"

    def shell(self, machine, script, code=0, answer="y"):
        """Run a script in a shell whose input is a terminal, give `answer` to each question, and return the output.

        The stand-in for systemctl starts a run when the timer is enabled. The pool is not told the repository, so
        the messages of its nodes have the word REPOSITORY, which is replaced here.
        """
        stand_ins = {
            "ralnode": f'exec {shlex.join(map(str, machine.invocation()["args"]))} "$@"',
            "sudo": 'SUDO_USER=owner exec "$@"',
            "systemctl": '[ "$*" = "enable --now ralnode-offsite.timer" ] && exec ralnode offsite run',
        }
        for name, line in stand_ins.items():
            (self.folder / "bin" / name).write_text(f"#!/bin/sh\n{line}\n")
            (self.folder / "bin" / name).chmod(0o755)
        script = script.replace(" REPOSITORY ", f" {self.path} --password-file {self.password} ")
        environ = machine.environment() | {"PATH": f"{self.folder}/bin:{os.environ['PATH']}"}
        keyboard, terminal = pty.openpty()
        command = ["sh", "-ec", script]
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(command, env=environ, stdin=terminal, start_new_session=True, **output) as shell:
            said = b""
            while select.select([shell.stdout], [], [], LIMIT_SECONDS)[0]:
                if not (piece := os.read(shell.stdout.fileno(), 4096)):
                    break
                said += piece
                if re.search(rb"(\[y/N\]|(?i:password|again)[^\n]*): \Z", said):
                    os.write(keyboard, f"{answer}\n".encode())
            else:
                os.killpg(shell.pid, signal.SIGTERM)
        os.close(keyboard)
        os.close(terminal)
        assert shell.returncode == code, said.decode()
        return said.decode()

    def save_household(self, machine, tag="complete", **changes):
        """Make a snapshot with the file `docs/a`, the user ann and two keys, none of which the machine keeps."""
        machine.client.command("user_add", {"name": "ann", "password": "a long old password", "read": ["/"]})
        (ann,) = machine.client.command("offsite.household")["users"]
        machine.client.command("user_remove", {"name": "ann"})
        keys = [{"name": name, "scope": "read", "folder": "docs", "user": ""} for name in ("tv", "stolen")]
        record = {"format": 1, "users": [ann | changes], "keys": keys, "targets": []}
        return self.save({"docs/a": b"a"}, tag, records={HOUSEHOLD_NAME: json.dumps(record).encode()})


def is_unfinished(machine):
    return bool(machine.client.command("offsite")["unfinished_restore"])
