"""Parses the manual's Markdown into tokens, sections and the index.

Raw HTML is never passed on. A comment, which marks an example for the tests, is dropped, and any other tag is text.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from ralnode.manual.topics import INDEX, page_files, resolve_link

if TYPE_CHECKING:
    from markdown_it import MarkdownIt
    from markdown_it.token import Token

_INDEX_ROW: Final = re.compile(r"\| \[(.+?)\]\((.+?)\) \| (.*) \|")


@dataclass(frozen=True, slots=True)
class IndexRow:
    """One page, as the index lists it under the heading `group`."""

    group: str
    topic: str
    title: str
    summary: str


@dataclass(frozen=True, slots=True)
class Section:
    """A heading, and the plain text up to the next heading. A page's title has level 1."""

    anchor: str
    title: str
    level: int
    line_index: int
    text: str


@cache
def parser() -> MarkdownIt:
    from markdown_it import MarkdownIt  # noqa: PLC0415 - a node loads it only when somebody opens the manual

    return MarkdownIt("commonmark").enable("table").disable("html_inline")


def read_page(topic: str) -> str:
    return page_files()[topic].read_text(encoding="utf-8")


def read_section(topic: str, anchor: str) -> str:
    """Return the Markdown of an existing section, with its subsections."""
    sections = sections_of(topic)
    first = next(each for each in sections if each.anchor == anchor)
    ends = (each.line_index for each in sections if each.line_index > first.line_index and each.level <= first.level)
    return "\n".join(read_page(topic).split("\n")[first.line_index : next(ends, None)])


def read_index() -> list[IndexRow]:
    rows, group = [], ""
    for line in read_page(INDEX).splitlines():
        if line.startswith("#"):
            group = line.lstrip("# ")
        elif row := _INDEX_ROW.fullmatch(line):
            rows.append(IndexRow(group, resolve_link(INDEX, row[2]), row[1], row[3]))
    return rows


def parse(markdown: str) -> list[Token]:
    """Return the tokens of a text. Each heading gets the `id` that GitHub would give it."""
    tokens = [each for each in parser().parse(markdown) if not _is_comment(each)]
    seen: Counter[str] = Counter()
    for position, token in enumerate(tokens):
        if token.type == "html_block":
            token.type = "code_block"
        elif token.type == "heading_open":
            anchor = re.sub(r"[^\w -]", "", plain_text([tokens[position + 1]]).lower()).replace(" ", "-")
            token.attrs["id"] = f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor
            seen[anchor] += 1
    return tokens


@cache
def sections_of(topic: str) -> Sequence[Section]:
    """Return the sections of a page, beginning with its title."""
    tokens = parse(read_page(topic))
    starts = [position for position, token in enumerate(tokens) if token.type == "heading_open"]
    sections = []
    for start, end in pairwise([*starts, len(tokens)]):
        heading, title, *body = tokens[start:end]
        assert heading.map, "every block knows its lines"
        anchor, level = str(heading.attrs["id"]), int(heading.tag[1])
        sections.append(Section(anchor, plain_text([title]), level, heading.map[0], plain_text(body)))
    return tuple(sections)


def plain_text(blocks: Iterable[Token]) -> str:
    """Return the words of some tokens in one line, without markup."""
    texts = (
        "".join(" " if part.type.endswith("break") else part.content for part in block.children or [block])
        for block in blocks
    )
    return " ".join(" ".join(texts).split())


def _is_comment(token: Token) -> bool:
    return token.type == "html_block" and token.content.lstrip().startswith("<!--")
