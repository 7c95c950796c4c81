"""Shows a long text through the user's pager. pydoc's pager would hand it the executable's bundled libraries."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys

from ralnode.api.errors import LocalError
from ralnode.cli.system import environment


def is_capable_terminal() -> bool:
    return sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb"


def find_pager() -> str:
    """Return the shell command of the pager, or "" if the text should be printed directly."""
    if not is_capable_terminal():
        return ""
    return os.environ.get("PAGER", next(filter(shutil.which, ("less", "more")), "")).strip()


def can_show_styles() -> bool:
    """Tell whether ANSI styles are wanted and will be understood. Of the pagers, only less is known to show them."""
    program = find_pager().partition(" ")[0].rpartition("/")[2]
    return is_capable_terminal() and not os.environ.get("NO_COLOR") and program in ("", "less")


def show_paged(text: str) -> None:
    """Print the text, through the pager if it exceeds the screen. Raise LocalError if the pager fails."""
    data = text.encode(sys.stdout.encoding, "replace")
    pager = find_pager()
    if not pager or text.count("\n") < shutil.get_terminal_size().lines:
        sys.stdout.write(data.decode(sys.stdout.encoding))
        return
    environ = environment()
    environ["LESS"] = f"-R {environ.get('LESS', '')}"
    if "SUDO_USER" in environ:
        environ.setdefault("LESSSECURE", "1")  # the right to run ralnode should not include a root shell in less
    # Ctrl-C belongs to the pager. If it ended this process or the shell, the pager would be left on the terminal.
    previous = signal.signal(signal.SIGINT, lambda *_: None)
    try:
        code = subprocess.run(
            ["/bin/sh", "-c", f"trap : INT; {pager}"], input=data, env=environ, check=False
        ).returncode
    finally:
        signal.signal(signal.SIGINT, previous)
    if code not in (0, 128 + signal.SIGINT):
        raise LocalError(f"the pager {pager!r} failed with exit code {code}. Set PAGER to another one, or to nothing")
