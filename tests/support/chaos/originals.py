"""An owner who moves files into a watched folder, and deletes them as soon as the watching node says that they are safe.

The owner checks nothing. The node's word counts as the answer to the write, so the auditor demands the files from then on.
"""

import re
import shutil
import time
from pathlib import Path

from chaos.auditor import is_green

_UP_TO_DATE = "up to date"
_PAUSE_SECONDS_MIN = 0.01
_PAUSE_SECONDS_MAX = 0.3
"""The pauses grow from the shortest to the longest, because a scan follows the change closely and is soon over."""


def _status_says_safe(node, _client):
    return is_green(node.poll())


def _list_says_safe(node, _client):
    return _is_up_to_date(node.post("/v1/folders/list", {}))


def _left_out_says_safe(node, _client):
    return _is_up_to_date(node.ask("left_out"))


def _page_says_safe(node, client):
    page = client.watched_page()
    (node.folder / "last-watched-page.html").write_text(page)  # It explains a complaint about the page.
    folder = re.escape(f"<b>{node.watched}</b>")
    state = re.search(rf'{folder}.*?class="state[^>]*>([^<]*)', page, re.DOTALL)
    return state is not None and state[1] == _UP_TO_DATE


def _is_up_to_date(answer):
    return answer is not None and [each["state"] for each in answer["folders"]] == [_UP_TO_DATE]


INTERFACES = {
    "the status": _status_says_safe,
    "watch list": _list_says_safe,
    "watch left-out": _left_out_says_safe,
    "the page": _page_says_safe,
}


def move_in(node, top, files):
    """Move the file or tree `top` into the watched folder with one rename. `files` has the contents by their whole paths."""
    outside = node.folder / "new"
    for path, content in files.items():
        file = outside / Path(path).relative_to(top)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
    original = node.watched / top
    original.parent.mkdir(parents=True, exist_ok=True)
    outside.rename(original)


def delete_when_safe(node, client, top, interfaces, seconds):
    """Ask the interfaces in turn, and return the one on whose word `top` was deleted. Raise TimeoutError after `seconds`."""
    deadline = time.monotonic() + seconds
    pause_seconds = _PAUSE_SECONDS_MIN
    while time.monotonic() < deadline:
        for interface in interfaces:
            if INTERFACES[interface](node, client):
                _delete(node.watched / top)
                return interface
        time.sleep(pause_seconds)
        pause_seconds = min(1.3 * pause_seconds, _PAUSE_SECONDS_MAX)
    raise TimeoutError(f"{node.name} does not call {top} safe in {' or '.join(interfaces)}")


def _delete(original):
    if original.is_dir():
        shutil.rmtree(original)
    else:
        original.unlink()
