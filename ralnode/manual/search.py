"""Finds the sections of the manual that contain all words of a query, the most relevant first."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from ralnode.api.errors import UsageError
from ralnode.manual.pages import Section, read_index, read_page, sections_of

QUERY_CHARS_MAX: Final = 200
"""The limit keeps a search cheap, since a visitor of the web page can search without signing in."""
_QUOTES: Final = "()`'“”„‘’«»"
"""These are ignored around a word, since they come with a pasted message or a phone's keyboard."""
_EMAIL: Final = re.compile(r"\be-?mails?\b")
"""The manual calls it mail."""
_EXCERPT_CHARS: Final = 150
_LEAD_CHARS: Final = 40


@dataclass(frozen=True, slots=True)
class SearchHit:
    """A section that matches. Its `topic` includes the anchor, and its `title` begins with that of the page."""

    topic: str
    title: str
    excerpt: str


def search(query: str) -> list[SearchHit]:
    """Return the sections in which each word of the query begins a word, in any case. The page's title counts as part
    of each section. Raise UsageError for an empty or overlong query.
    """
    typed = _EMAIL.sub("mail", query.lower()).replace('"', " ").split()
    words = [word for each in typed if (word := each.lstrip(_QUOTES).rstrip(_QUOTES + ".,;:?!"))]
    if not words or len(query) > QUERY_CHARS_MAX:
        raise UsageError(f"a search needs at least one word, and takes at most {QUERY_CHARS_MAX} characters")
    patterns = [_pattern(word) for word in dict.fromkeys(words)]
    phrase = _pattern(" ".join(words))
    scored = []
    for row in read_index():
        source = read_page(row.topic).lower()
        if not all(word in source for word in words):  # parsing takes most of the time
            continue
        sections = sections_of(row.topic)
        for section in sections:
            is_top = section is sections[0]
            title = section.title if is_top else f"{sections[0].title} › {section.title}"
            has_all = all(each.search(title) or each.search(section.text) for each in patterns)
            if has_all and (score := _score(section, [phrase, *patterns])):
                topic = row.topic if is_top else f"{row.topic}#{section.anchor}"
                scored.append((score, SearchHit(topic, title, _excerpt(section.text, [phrase, *patterns]))))
    return [hit for _, hit in sorted(scored, key=lambda pair: -pair[0])]


def _pattern(text: str) -> re.Pattern[str]:
    """Match `port` in "ports" and "transport_port", but not in "report"."""
    return re.compile(("(?<![a-z0-9])" if text[0].isalnum() else "") + re.escape(text), re.IGNORECASE)


def _score(section: Section, patterns: Sequence[re.Pattern[str]]) -> int:
    """Rate a section. A word in its heading outweighs any number of repetitions in its text."""
    return sum(5 * bool(each.search(section.title)) + min(3, len(each.findall(section.text))) for each in patterns)


def _excerpt(text: str, patterns: Sequence[re.Pattern[str]]) -> str:
    """Return whole words around the first pattern that occurs in the text."""
    position = next((found.start() for each in patterns if (found := each.search(text))), 0)
    start = text.rfind(" ", 0, max(0, position - _LEAD_CHARS)) + 1
    end = text.find(" ", start + _EXCERPT_CHARS)
    return ("… " if start else "") + (text[start:] if end < 0 else f"{text[start:end]} …")
