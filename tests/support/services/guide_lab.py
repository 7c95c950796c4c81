"""Follows the guide on machines with a real systemd, which tests/system/lab.sh boots.

tests/system/systemd-test runs this file. It needs root, and what `sh packaging/build && sh packaging/deb` make.
"""

import argparse
import difflib
import os
import re
import select
import subprocess
import tempfile
import termios
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from services.transcripts import Step, chapters, mask, matches, read_steps, record

ROOT = Path(__file__).parents[3]
SCENES = ROOT / "tests/guide/scenes.sh"
MACHINES = {
    "nas": "192.168.1.20",
    "attic": "192.168.1.21",
    "garage": "192.168.1.22",
    "cellar": "192.168.1.23",
    "laptop": "192.168.1.30",
    "desktop": "192.168.1.31",
    "cabin": "192.168.2.20",
}
PATIENCE_SECONDS = 180
"""The longest wait is for a repair, which begins a minute after a machine has died."""

SETTLING_SECONDS = 45
"""How long a report may lag behind a change that has already been waited for."""

ANSWERS = {r"(?i)password[^\n]*(?<!y/n\]): ?\Z": "correct horse battery", r"(?i)\[y/n\]:? \Z": "y"}
JOIN_QUESTION = r"join code \(it is not shown\): \Z"
PLACEHOLDERS = {
    "TIME": r"^(\d{4}-\S+T\S+)$",
    "CODE": r"\b(ral1\w{20,})",
    "FINGERPRINT": r"send-passwords\s+([0-9a-f]{24})",
    "SECRET": r"(?im)^ *(?:password|secret[a-z ]*):? +(\S{20,})$",
}
"""The words that a reader replaces with something that an earlier command has printed. `CODE` is pasted at a prompt."""

REPORT = re.compile(
    r"sudo ralnode (status|nodes|ls|log|show|plan(?! use| regroup)|watch list|watch left-out|drain --state)\b"
)
"""These commands change nothing, so they may be repeated while the pool settles."""


class StalePageError(AssertionError):
    """A chapter's commands worked, but printed something else than it shows. Later chapters can still be followed."""


class Lab:
    """The running machines, and what the reader has copied from their output so far."""

    def __init__(self, entrances: Path) -> None:
        self._entrances = entrances
        self._copied: dict[str, str] = {}

    def entrance(self, machine: str) -> str:
        """Return the program that runs its arguments as a shell command on a machine."""
        return str(self._entrances / machine)

    def follow(self, page: Path, *, is_recording: bool = False) -> None:
        """Take every step of a chapter, and either compare its output or write it into the page."""
        text = page.read_text()
        printed = [(step, self.take(step, is_recording=is_recording)) for step in read_steps(text)]
        if is_recording:
            page.write_text(record(text, printed))
            return
        differences = [
            "\n".join([f"{step.machine}$ {step.command}", *difflib.ndiff(mask(step.output), mask(output))])
            for step, output in printed
            if step.output is not None and not matches(step.output, output)
        ]
        if differences:
            raise StalePageError("\n".join(differences))

    def take(self, step: Step, *, is_recording: bool = False) -> str:
        """Return what a step prints, or raise AssertionError if it ends with another exit code than the page says."""
        print(f"{step.machine}$ {step.command}", flush=True)
        command = re.sub(r"\b[A-Z]+\b", lambda word: self._copied.get(word[0], word[0]), step.command)
        if step.output is None:
            command = f"{SCENES.read_text()}\n{command}"
        deadline = time.monotonic() + (
            PATIENCE_SECONDS if step.is_wait else SETTLING_SECONDS if REPORT.match(command) else 0
        )
        answers = {**ANSWERS, JOIN_QUESTION: self._copied.get("CODE", "")}
        while True:
            code, output = run_in_terminal([self.entrance(step.machine), f"set -o pipefail; {command}"], answers)
            if code == step.exit_code and (is_recording or step.output is None or matches(step.output, output)):
                break
            if time.monotonic() >= deadline:
                assert code == step.exit_code, f"{step.machine}$ {step.command}\n{output}exit code {code}"
                break
            time.sleep(1)
        for word, pattern in PLACEHOLDERS.items():
            if found := re.search(pattern, output):
                self._copied[word] = found[1]
        return output


def run_in_terminal(arguments: list[str], answers=ANSWERS) -> tuple[int, str]:
    """Run a program, answer its questions, and return its exit code and the text that stays on the screen.

    An answer may be a function of all that the program has printed.
    """
    keyboard, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (50, 120))
    environ = {"PATH": os.environ["PATH"], "TERM": "xterm"}
    received = b""
    with subprocess.Popen(
        ["setsid", "--ctty", *arguments], stdin=terminal, stdout=terminal, stderr=terminal, env=environ
    ) as process:
        os.close(terminal)
        with suppress(OSError):  # Linux reports the end of a terminal's output as EIO
            while select.select([keyboard], [], [], PATIENCE_SECONDS)[0]:
                received += os.read(keyboard, 65536)
                for question, answer in answers.items():
                    # A question is followed by silence. The pause also lets the program turn the echo off.
                    is_asked = re.search(question, received.decode(errors="replace"))
                    if is_asked and not select.select([keyboard], [], [], 0.3)[0]:
                        line = answer(received.decode(errors="replace")) if callable(answer) else answer
                        os.write(keyboard, f"{line}\n".encode())
            process.kill()
    os.close(keyboard)
    return process.returncode, render_screen(received.decode())


def render_screen(received: str) -> str:
    """Return a terminal's text without colours, and without the progress lines that were erased again."""
    lines = [""]
    for piece in re.split(r"(\r*\n|\r|\x1b\[[\d;?]*[a-zA-Z])", received):
        if piece.endswith("\n"):
            lines.append("")
        elif piece in ("\r", "\x1b[2K"):
            lines[-1] = ""
        elif piece == "\x1b[1A":  # the cursor goes up
            lines = lines[:-1] or [""]
        elif not piece.startswith("\x1b"):
            lines[-1] += piece
    screen = "\n".join(line.rstrip() for line in lines).strip("\n")
    return screen and screen + "\n"


@contextmanager
def boot_lab(names: Iterable[str] = MACHINES) -> Iterator[Lab]:
    """Boot the guide's machines, and remove them afterwards. Exit as lab.sh does if they cannot be booted."""
    machines = [f"{name}={MACHINES[name]}" for name in names]
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(["sh", ROOT / "tests/system/lab.sh", folder, *machines], stdout=subprocess.PIPE) as process,
    ):
        try:
            if b"ready\n" not in process.stdout:
                raise SystemExit(process.wait() or 1)
            yield Lab(Path(folder))
        finally:
            process.terminate()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", action="store_true", help="write the output into the pages instead of comparing it")
    is_recording = parser.parse_args().record
    stale = []
    with boot_lab() as lab:
        for chapter in chapters():
            try:
                lab.follow(chapter, is_recording=is_recording)
                print(f"ok    {chapter.name}")
            except StalePageError as differences:
                print(f"WRONG {chapter.name}\n{differences}")
                stale.append(chapter.name)
    if stale:
        recording = "PYTHONPATH=tests/support .venv/bin/python -m services.guide_lab --record"
        raise SystemExit(f"other output than in {', '.join(stale)}; if it is right, run: {recording}")


if __name__ == "__main__":
    main()
