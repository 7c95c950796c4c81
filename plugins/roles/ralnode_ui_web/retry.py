"""The form that follows the refusal of a change to files or machines, so that the visitor can correct it.

The original forms stand in listings and dialogs, which the server cannot show again. `parts/retry.html` renders this
one with the same fields, and `refill.py` fills them.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ralnode.text.policy_text import SETTINGS
from ralnode_ui_web.refill import ONCE_FIELD, Fields

_TEXTS: Final = {
    "move": {"name": "Name", "new": "New path"},
    "undelete": {"time": "Date and time"},
    "capacity": {"capacity": "Capacity"},
    "set": {word: word.capitalize() for word in SETTINGS},
    "folder": {"name": "Name of the new folder"},
    "transfer": {"name": "Into a new folder there (optional)"},
}
"""The labels of the fields into which the visitor has typed, by the kind of change."""
_BOXES: Final = {
    "undelete": {"trash_later": "Move files that came later to the trash"},
    "transfer": {"keep_both": "Keep both if a name is taken. Nothing is ever replaced."},
}
_BUTTONS: Final = {"replaces": "Replace it…"}
"""The labels of the buttons that lift a refusal, by the parameter that each of them sets."""
_CONSENTS: Final = frozenset({"confirmed", "typed", "told", "one_copy", "original_on", "partial", *_BUTTONS})
"""The fields that answer a confirmation page. They are left out, since the corrected change has other effects."""


@dataclass(frozen=True, slots=True)
class Retry:
    """A form that posts to `path`. `texts`, `boxes` and `buttons` have the labels of its visible controls."""

    path: str
    texts: dict[str, str]
    boxes: dict[str, str]
    buttons: dict[str, str]
    hidden: list[tuple[str, str]]


def retry_of(kind: str, path: str, sent: Fields, parameter: str = "") -> Retry | None:
    """Return the form that repeats a refused change, or None if the visitor had nothing to choose.

    `parameter` is that of the refusal.
    """
    texts = {name: label for name, label in _TEXTS.get(kind, {}).items() if name in sent}
    if not texts:
        return None
    boxes = _BOXES.get(kind, {})
    left_out = {*texts, *boxes, *_CONSENTS, ONCE_FIELD}
    hidden = [(name, value) for name, values in sent.items() if name not in left_out for value in values]
    buttons = {name: label for name, label in _BUTTONS.items() if name == parameter}
    return Retry(path, texts, boxes, buttons, hidden)
