"""Names the manual's pages and pictures, and turns the links between its files into those names.

A topic is a page's path without `.md`, such as `guide/first-hour`. A README has the name of its folder, so the index is
the empty topic. `smb#time-machine` names one section. Callers look a name up in these tables, and never make a path of it.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final

DOCS: Final = Path(__file__).parents[1] / "docs"
INDEX: Final = ""


@cache
def page_files() -> Mapping[str, Path]:
    """Return the file of each page by its topic."""
    return {_name_of(file.relative_to(DOCS).as_posix()): file for file in sorted(DOCS.rglob("*.md"))}


@cache
def picture_files() -> Mapping[str, Path]:
    """Return the file of each picture by its name, such as `pictures/phone.png`."""
    return {file.relative_to(DOCS).as_posix(): file for file in DOCS.rglob("*.png")}


def is_external(link: str) -> bool:
    return "://" in link


def resolve_link(topic: str, link: str) -> str:
    """Return the topic or picture to which a link on the page `topic` leads. An external link stays as it is."""
    if is_external(link):
        return link
    path, mark, anchor = link.partition("#")
    folder = page_files()[topic].parent.relative_to(DOCS)
    target = _name_of(posixpath.normpath(folder / path)) if path else topic
    return target + mark + anchor


def _name_of(path: str) -> str:
    return path.removesuffix(".md").removesuffix("README").removesuffix("/")
