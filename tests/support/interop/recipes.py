"""The recipes of the manual, so that what is tested is what people read."""

from __future__ import annotations

import re
from pathlib import Path

DOCS = Path(__file__).resolve().parents[3] / "ralnode" / "docs"


def recipe(name: str) -> list[str]:
    """Its lines."""
    manual = "\n".join(page.read_text(encoding="utf-8") for page in DOCS.rglob("*.md"))
    found = re.findall(rf"<!-- recipe: {re.escape(name)} -->\n```\w+\n(.*?)```", manual, re.DOTALL)
    assert len(found) == 1, f"the manual has {len(found)} recipes called {name}"
    return found[0].splitlines()


def filled(line: str, **words: object) -> str:
    """With capitals replaced: `filled("curl http://NAS:8080/ipfs/CID", NAS__8080="127.0.0.1:9", CID="bafy…")`."""
    for word, value in words.items():
        line = re.sub(rf"\b{word.replace('__', ':')}\b", lambda _match, value=value: str(value), line)
    return line
