"""The XML of S3 requests and responses. Operations write responses from nested tuples, and read request bodies into
ElementTree elements.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final, TypeAlias
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from ralnode_gateway_s3.errors import S3Error

Node: TypeAlias = "tuple[str, str | int | Sequence[Node]] | Markup"
"""An element to write: its name, and its text or children. Elements may also be XML already."""

_SPACE: Final = "http://s3.amazonaws.com/doc/2006-03-01/"
_CONTROL: Final = re.compile("[\x00-\x08\x0b-\x1f\ufffe\uffff\ud800-\udfff]")
"""The characters that are replaced on output, because XML cannot carry them unchanged."""


class Markup(str):
    """Elements that are XML already, and are written unchanged."""

    __slots__ = ()


def write(name: str, content: str | int | Sequence[Node]) -> bytes:
    """Return a whole document in S3's namespace. An error document has no namespace."""
    text = to_markup([(name, content)])
    space = "" if name == "Error" else f" xmlns={_SPACE!r}"
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{text.replace(">", f"{space}>", 1)}'.encode()


def escaped(text: str) -> str:
    if text.isprintable() and not ("&" in text or "<" in text or ">" in text):
        return text
    return _CONTROL.sub("\ufffd", escape(text))


def to_markup(nodes: Iterable[Node]) -> str:
    parts: list[str] = []
    for node in nodes:
        if isinstance(node, Markup):
            parts.append(node)
            continue
        name, content = node
        if isinstance(content, str):
            text = escaped(content)
        else:
            text = str(content) if isinstance(content, int) else to_markup(content)
        parts.append(f"<{name}>{text}</{name}>")
    return "".join(parts)


def read(data: bytes, name: str) -> ElementTree.Element:
    """Parse a document, and strip the namespaces from its tags. Raises S3Error if it is malformed, has declarations, or
    has a root other than `name`.
    """
    # Entities can make a small document huge. Their declarations begin with `<!` in every encoding but UTF-16, which
    # contains zero bytes.
    if b"<!" in data or b"\0" in data:
        raise S3Error("MalformedXML", "Declarations are not allowed in this XML")
    try:
        root = ElementTree.fromstring(data)  # noqa: S314
    except (ElementTree.ParseError, ValueError, LookupError) as error:
        raise S3Error("MalformedXML", f"This is no XML: {error}") from None
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
    if root.tag != name:
        raise S3Error("MalformedXML", f"{name} is expected")
    return root
