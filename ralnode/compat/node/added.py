"""The keys of 5bd0c8b in the result of an add. The command line imports this, so it must not import the node."""

from __future__ import annotations

from typing import Any

from ralnode.control.protocol.answers import AddedAnswer
from ralnode.control.protocol.jsonable import to_jsonable


def describe_added(added: AddedAnswer) -> dict[str, Any]:
    return {**to_jsonable(added), "name": added.path, "is_directory": added.is_folder}
