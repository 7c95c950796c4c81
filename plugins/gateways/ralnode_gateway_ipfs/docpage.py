"""The HTML page that shows an IPLD document to a person: its DAG-JSON with clickable links, and download links.

`documents.py` calls `render_page` for browsers. The document is untrusted, so its text is escaped and limited in
length. The page has no scripts and loads nothing.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from html import escape
from typing import Final

from ralnode.dag import cid as cids
from ralnode.dag import dagjson, document
from ralnode.dag.errors import DagError
from ralnode_gateway_ipfs.answer import style_only_policy

CHARS_SHOWN_MAX: Final = 1 << 18
NAMES: Final = {cids.DAG_CBOR: "DAG-CBOR", cids.DAG_JSON: "DAG-JSON", cids.CBOR: "CBOR", cids.JSON: "JSON"}
_STYLE: Final = """
:root{color-scheme:light dark;--link:#0550ae}@media(prefers-color-scheme:dark){:root{--link:#79b8ff}body{background:#0d1117;color:#e6edf3}}
body{margin:0 auto;padding:1.5rem;max-width:60rem;font:16px/1.5 system-ui,sans-serif;overflow-wrap:anywhere}
h1{font-size:1.4rem}a{color:var(--link)}nav a{margin-right:1rem}pre{white-space:pre-wrap}
"""
_TEMPLATE: Final = hashlib.sha256(b"2" + _STYLE.encode()).hexdigest()[:16]
"""The version of the page's layout, for the ETag. It changes with the style; raise the digit for any other change."""
SECURITY_POLICY: Final = style_only_policy(_STYLE)
_LINK: Final = re.compile("(&quot;/&quot;: &quot;)([A-Za-z0-9]+)(?=&quot;)")
"""The pattern of a link in HTML-escaped DAG-JSON. It cannot match inside a string, where each quote has a backslash
before it.
"""
_BIDI: Final = frozenset("\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069")
"""The bidirectional control characters, which could make one text look like another."""


@dataclass(frozen=True, slots=True)
class Download:
    """A download link: its label, and the query string that selects the format."""

    label: str
    query: str


def page_etag(cid: bytes) -> str:
    return f'"DagIndex-{_TEMPLATE}_CID-{cids.to_text(cid)}"'


def render_page(path: str, cid: bytes, block: bytes, downloads: Sequence[Download]) -> bytes:
    """Return the page for a block. `path` is the requested path, used as the title. For a malformed document, the page
    gives the reason.
    """
    codec, text = cids.codec_of(cid), cids.to_text(cid)
    links = "".join(f'<a href="/ipfs/{text}?{escape(each.query)}">{each.label}</a>' for each in downloads)
    return (
        f'<!DOCTYPE html>\n<html lang="en"><head><meta charset="utf-8"><title>{_to_html(path)}</title>'
        f'<meta name="viewport" content="width=device-width"><style>{_STYLE}</style></head><body>\n'
        f"<h1>{_to_html(path)}</h1>\n<p>{NAMES[codec]}, {len(block):,} bytes, CID {text}</p>\n"
        f'<nav aria-label="Downloads">{links}</nav>\n<main>{_content(codec, block)}</main></body></html>\n'
    ).encode()


def _content(codec: int, block: bytes) -> str:
    try:
        value = document.decode(codec, block)
        plain = value if codec == cids.JSON else json.loads(dagjson.encode(value))
    except DagError as error:
        return f'<p role="alert">It cannot be shown: {_to_html(str(error))}. The downloads above have its bytes.</p>'
    text = json.dumps(plain, ensure_ascii=False, indent=2)
    shown = _to_html(text[:CHARS_SHOWN_MAX])
    if codec in document.LINKED:
        shown = _LINK.sub(r'\1<a href="/ipfs/\2">\2</a>', shown)
    more = f"<p>… and {len(text) - CHARS_SHOWN_MAX:,} characters more</p>" if len(text) > CHARS_SHOWN_MAX else ""
    return f"<pre>{shown}</pre>{more}"


def _to_html(text: str) -> str:
    """Escape text for HTML, and write control and bidirectional characters as visible escapes."""
    clean = text.encode("utf-8", "surrogateescape").decode("utf-8", "replace")
    return escape("".join(c if _is_visible(c) else f"\\u{ord(c):04x}" for c in clean))


def _is_visible(char: str) -> bool:
    return char in "\n\t" or (char >= " " and not "\x7f" <= char <= "\x9f" and char not in _BIDI)
