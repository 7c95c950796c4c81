"""The parsing and validation of S3 tags, and their storage in the facts (the metadata) of a file or bucket.

The operations that use tags are in `tagging.py` and `objects.py`.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final
from urllib.parse import parse_qsl

from ralnode.api import Facts
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.errors import S3Error

TAGGING: Final = "x-amz-tagging"
FILE_TAGS_MAX: Final = 10
BUCKET_TAGS_MAX: Final = 50
_KEY_CHARS_MAX: Final = 128
_VALUE_CHARS_MAX: Final = 256
_SIGNS: Final = "+-=._:/@"
_STORED: Final = "=tag "
"""The prefix of each tag's key in `Facts.meta`. It is invalid in a header name, so no release sends a tag as user
metadata.
"""


def tags_of(facts: Facts) -> dict[str, str]:
    return {name.removeprefix(_STORED): value for name, value in facts.meta.items() if name.startswith(_STORED)}


def with_tags(facts: Facts, tags: Mapping[str, str]) -> Facts:
    """Return the facts with all their tags replaced by `tags`."""
    meta = {name: value for name, value in facts.meta.items() if not name.startswith(_STORED)}
    return replace(facts, meta=meta | {_STORED + key: value for key, value in tags.items()})


def tags_in_header(text: str) -> dict[str, str]:
    """Parse the `x-amz-tagging` header. Raises S3Error if the tags break S3's rules."""
    return _checked(parse_qsl(text, keep_blank_values=True), FILE_TAGS_MAX) if text else {}


def tags_in_xml(content: bytes, count_max: int) -> dict[str, str]:
    """Parse a Tagging document. Raises S3Error if it is malformed or the tags break S3's rules."""
    root, pairs = xml.read(content, "Tagging"), []
    if [each.tag for each in root] != ["TagSet"]:
        raise S3Error("MalformedXML", "Tagging must have one TagSet")
    for tag in root[0]:
        if tag.tag != "Tag" or sorted(each.tag for each in tag) not in (["Key"], ["Key", "Value"]):
            raise S3Error("MalformedXML", "A TagSet has only Tags, each with one Key and one Value")
        pairs.append((tag.findtext("Key", ""), tag.findtext("Value", "")))
    return _checked(pairs, count_max)


def _checked(pairs: Sequence[tuple[str, str]], count_max: int) -> dict[str, str]:
    tags = dict(pairs)
    if len(pairs) > count_max:
        raise _invalid(f"There can be {count_max} tags at most")
    if len(tags) < len(pairs):
        raise _invalid("Two tags have the same key")
    for key, value in pairs:
        if not 0 < len(key) <= _KEY_CHARS_MAX or len(value) > _VALUE_CHARS_MAX:
            raise _invalid(f"A tag's key has 1 to {_KEY_CHARS_MAX} characters, its value up to {_VALUE_CHARS_MAX}")
        if key.startswith("aws:"):
            raise _invalid("A tag's key cannot begin with aws:")
        if not all(char in _SIGNS or unicodedata.category(char)[0] in "LMNZ" for char in key + value):
            raise _invalid(f"Tags can have letters, digits, spaces and {' '.join(_SIGNS)} only")
    return tags


def _invalid(why: str) -> S3Error:
    return S3Error("InvalidTag", f"{why}. Nothing was changed")
