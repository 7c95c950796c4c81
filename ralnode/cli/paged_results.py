"""Fetches a long answer from the node page by page, and prints search results as they arrive, for `find`, `du` and `ls
-R`.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict
from itertools import chain
from typing import Any

import typer

from ralnode.api import PeerError
from ralnode.api.damaged import DamagedPage
from ralnode.api.finding import FoundPage, Search, UsagePage
from ralnode.api.tree_answers import ListingLine
from ralnode.cli.advice import with_sudo
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show_notes
from ralnode.cli.text import argument, clean, format_time
from ralnode.protocol.jsonable import to_jsonable
from ralnode.text.past_text import NOT_KEPT, describe_past
from ralnode.util.quantities import format_size


def pages[Page: (DamagedPage, FoundPage, UsagePage)](
    ctx: typer.Context, answer: type[Page], name: str, params: Mapping[str, Any]
) -> Iterator[Page]:
    """Send the control command `name` once for each page, and yield the pages."""
    client, start = node_client(ctx), ""
    while True:
        page = client.ask(answer, name, {**params, "start": start})
        yield page
        if not page.next:
            return
        if page.next == start:
            raise PeerError("the node's list does not end")
        start = page.next


def show_found(
    ctx: typer.Context, path: str, search: Search, form: Callable[[ListingLine], str], *, lists_missing: bool = False
) -> int:
    """Search below `path`, and print each match as `form` formats it, or one object with `--json`. Return the number of
    matches. Only one page is in memory at a time. `lists_missing` adds a line for each file of a past time that is no longer kept.
    """
    conditions = {key: value for key, value in asdict(search).items() if value is not None}
    following = pages(ctx, FoundPage, "walk", {"path": path, **conditions})
    first, is_json, count, unopened = next(following), global_options(ctx).json, 0, list[str]()
    if is_json:
        _write(f'{{"path": {_json(first.path)}, "time_unix_ms": {_json(first.time_unix_ms)}, "entries": [')
    for page in chain([first], following):
        if not is_json:
            _write("".join(map(form, page.entries)))
        elif page.entries:
            _write(", " * bool(count) + _json([_fields(line) for line in page.entries])[1:-1])
        count += len(page.entries)
        unopened += page.unopened if is_json else ()
        for folder in page.unopened:
            typer.echo(
                with_sudo(
                    f"left out what is in {clean(folder)}, which came by its CID. See: ralnode ls {argument(folder)}"
                ),
                err=True,
            )
    if is_json:
        _write(f'], "count": {count}, "unopened": {_json(unopened)}, "past": {_json(to_jsonable(first.past))}}}\n')
        return count
    if lists_missing and first.past:
        _write("".join(f"{NOT_KEPT:>9}  {'':<16}  {clean(each)}\n" for each in first.past.missing_paths))
    show_notes(describe_past(first.past))
    return count


def show_all_below(ctx: typer.Context, path: str) -> None:
    """Print everything below `path` with sizes and times, as `ralnode ls -R` does."""
    show_found(ctx, path, Search(), long_line, lists_missing=True)


def short_line(line: ListingLine) -> str:
    return f"{clean(line.path)}{'/' * (line.kind == 'directory')}\n"


def long_line(line: ListingLine) -> str:
    """Format an entry's size, time and path. The columns have fixed widths, since later pages are not known yet."""
    size = "" if line.kind == "directory" and not line.size_bytes else format_size(line.size_bytes)
    return f"{size:>9}  {format_time(line.mtime_unix_ms):<16}  {short_line(line)}"


def _fields(line: ListingLine) -> dict[str, Any]:
    return {key: getattr(line, key) for key in ("path", "kind", "size_bytes", "mtime_unix_ms", "cid", "target")}


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)


def _write(text: str) -> None:
    """Write UTF-8 whatever the locale, so that a path can be given back to ralnode."""
    sys.stdout.buffer.write(text.encode("utf-8", "backslashreplace"))
    sys.stdout.buffer.flush()
