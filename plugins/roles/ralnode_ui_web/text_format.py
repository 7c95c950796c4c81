"""Small functions that format numbers, sentences, names and URLs for the page. The view models call them, and `pages.py`
offers some to the templates.
"""

from __future__ import annotations

import hashlib
import os
import re
from typing import Final
from urllib.parse import quote

from markupsafe import Markup, escape

from ralnode.util.wall_clock import format_instant
from ralnode_ui_web.zones import rezoned

_KEY_CHARS: Final = 12


def percent(part: float, whole: float) -> int:
    """Return a percentage from 0 to 100. It is 100 only if the part is complete, and 0 only if it is empty."""
    if whole <= 0 or part <= 0:
        return 0
    return 100 if part >= whole else min(99, max(1, round(100 * part / whole)))


def sentence(text: str) -> str:
    """Turn an error message into a sentence, with a capital letter and a full stop."""
    is_path = re.match(r"\S*[/.]\w", text) is not None
    first = text[:1] if is_path else text[:1].upper()
    return rezoned(f"{first}{text[1:]}{'' if text.endswith(('.', '?')) else '.'}")


def as_typed(command: str) -> str:
    """Return a command of ralnode with `sudo` if this node is a system service, which answers only root."""
    is_system_service = os.environ.get("RUNTIME_DIRECTORY", "").startswith("/run/ralnode")
    return f"sudo {command}" if is_system_service and command.startswith("ralnode ") else command


def marked(text: str) -> Markup:
    """Escape text as HTML, and mark the parts between backticks as code that runs as printed."""
    html = re.sub("`([^`]+)`", lambda found: f"<code>{as_typed(found[1])}</code>", rezoned(str(escape(text))))
    return Markup(html)  # noqa: S704


def quoted(text: str) -> str:
    """Percent-encode a path or value for a URL."""
    return quote(text.encode("utf-8", "surrogateescape"))


def address(place: str, path: str) -> str:
    """Return the URL path of a file or folder under a route of the page, such as `files`, `content` or `trash`."""
    return f"/{place}/{quoted(path)}" if path else f"/{place}"


def version(path: str, unix_ms: int) -> str:
    """Return `PATH@TIME`, the notation with which commands name a path at an earlier time."""
    return f"{path}@{format_instant(unix_ms)}"


def short_hash(text: str) -> str:
    """Return a short hash of a text."""
    return hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()[:_KEY_CHARS]
