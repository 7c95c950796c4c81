"""The XML of WebDAV (RFC 4918, section 14): parsers for request bodies, and builders for responses.

Element names have ElementTree's form, `{namespace}name`. The module also defines `DavError`, which the whole gateway
raises.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from http import HTTPStatus
from typing import Final
from xml.etree import ElementTree
from xml.etree.ElementTree import Element
from xml.sax.saxutils import escape, quoteattr

DAV: Final = "{DAV:}"
OWNCLOUD: Final = "{http://owncloud.org/ns}"
BODY_BYTES_MAX: Final = 64 * 1024
_DEPTH_MAX: Final = 32
_NO_XML: Final = re.compile("[\ufffe\uffff]")
"""Characters that file names may contain but XML may not. Replacing them is safe, because clients identify a file by
its escaped URL.
"""

HEAD: Final = '<?xml version="1.0" encoding="utf-8"?>\n'
MULTISTATUS: Final = f'{HEAD}<D:multistatus xmlns:D="DAV:" xmlns:oc="{OWNCLOUD[1:-1]}">\n'
MULTISTATUS_END: Final = "</D:multistatus>\n"


class DavError(Exception):
    """An error that ends a request with an HTTP status. `condition` is the element from RFC 4918, section 16, that
    names the reason, if there is one.
    """

    def __init__(self, status: int, reason: str, condition: str = "") -> None:
        super().__init__(reason)
        self.status = status
        self.condition = condition


@dataclass(frozen=True, slots=True)
class PropfindRequest:
    """The properties that a PROPFIND asks for. With `names_only`, it wants the names without values."""

    names: tuple[str, ...] = ()
    with_all: bool = False
    """Whether `allprop` is requested, which means all properties that need not be asked for by name."""
    names_only: bool = False


@dataclass(frozen=True, slots=True)
class Update:
    """One step of a PROPPATCH: set a property to this element, or remove the property."""

    element: Element
    is_set: bool


@dataclass(frozen=True, slots=True)
class LockRequest:
    """The lock that a LOCK request asks for."""

    is_exclusive: bool
    owner: str
    """The client's `owner` element as XML, or "" if it gave none."""


def read_propfind(body: bytes) -> PropfindRequest:
    if not body:
        return PropfindRequest(with_all=True)
    root = _parse(body, "propfind")
    names = tuple(each.tag for part in root if part.tag in (f"{DAV}prop", f"{DAV}include") for each in part)
    with_all, names_only = root.find(f"{DAV}allprop") is not None, root.find(f"{DAV}propname") is not None
    if not (with_all or names_only or root.find(f"{DAV}prop") is not None):
        raise DavError(400, "propfind asks for nothing")
    return PropfindRequest(names, with_all, names_only)


def read_proppatch(body: bytes) -> list[Update]:
    """Parse a PROPPATCH body into its updates, in the order in which they apply."""
    return [
        Update(element, part.tag == f"{DAV}set")
        for part in _parse(body, "propertyupdate")
        if part.tag in (f"{DAV}set", f"{DAV}remove")
        for prop in part.iterfind(f"{DAV}prop")
        for element in prop
    ]


def read_lockinfo(body: bytes) -> LockRequest:
    root = _parse(body, "lockinfo")
    scope, owner = root.find(f"{DAV}lockscope"), root.find(f"{DAV}owner")
    if scope is None or root.find(f"{DAV}locktype/{DAV}write") is None:
        raise DavError(400, "only write locks can be had, exclusive or shared")
    return LockRequest(scope.find(f"{DAV}shared") is None, "" if owner is None else as_text(owner))


def _parse(body: bytes, name: str) -> Element:
    """Parse a body whose root must be the DAV element `name`. Document types are refused, so that entities cannot
    expand. Raises DavError for a bad document.
    """
    try:
        text = body.decode("utf-8-sig")
        if "<!DOCTYPE" in text:
            raise ValueError("document types are not allowed")
        root = ElementTree.fromstring(text)  # noqa: S314 - nothing can be declared in it
    except (ValueError, ElementTree.ParseError) as error:
        raise DavError(400, f"the request's XML cannot be read: {error}") from None
    if root.tag != DAV + name:
        raise DavError(400, f"the request's XML must be a DAV: {name}")
    if root.find("/".join("*" * _DEPTH_MAX)) is not None:
        raise DavError(400, "the request's XML is nested too deeply")
    return root


def as_text(element: Element) -> str:
    """Serialise an element for embedding in other XML. This clears the element's tail."""
    element.tail = None
    return ElementTree.tostring(element, "unicode")


def element(name: str, content: str | None = None) -> str:
    """Return an element as text. `content` must already be XML, and None makes an empty element."""
    space, _, local = name[1:].rpartition("}") if name.startswith("{") else ("", "", name)
    if name.startswith((DAV, OWNCLOUD)):
        tag, declared = f"{'D' if name.startswith(DAV) else 'oc'}:{local}", ""
    else:
        tag, declared = (f"x:{local}", f" xmlns:x={quoteattr(space)}") if space else (local, "")
    return f"<{tag}{declared}/>" if content is None else f"<{tag}{declared}>{content}</{tag}>"


def response(href: str, found: Mapping[int, Iterable[str]]) -> str:
    """Return the `response` element of one file or folder. `found` holds its property elements by HTTP status."""
    groups = "".join(
        f"<D:propstat><D:prop>{''.join(elements)}</D:prop><D:status>{status_line(status)}</D:status></D:propstat>"
        for status, elements in found.items()
    )
    groups = _NO_XML.sub("\ufffd", groups)
    return f"<D:response><D:href>{escape(href)}</D:href>{groups}</D:response>\n"


@cache
def status_line(status: int) -> str:
    return f"HTTP/1.1 {status} {HTTPStatus(status).phrase}"


def error(condition: str) -> str:
    return f'{HEAD}<D:error xmlns:D="DAV:"><D:{condition}/></D:error>\n'
