"""The rendering of the HTML fragments that are updated live, and the tracking of which fragments a browser already has.

A fragment is the content of the element whose id is the fragment's name. `status_views.py` puts the fragments into a
page, and then streams those that change.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import tzinfo
from typing import Final, NamedTuple, TypeAlias

from markupsafe import Markup, escape

from ralnode.api import Health
from ralnode_ui_web.pages import Page
from ralnode_ui_web.templating import Templates
from ralnode_ui_web.text_format import short_hash

Fragments: TypeAlias = Mapping[str, Markup]
_PARTS: Final = {
    "files": ("warning",),
    "overview": ("repairs", "map", "age", "free", "plan", "copies", "short", "space", "room", "sharing"),
    "machine": ("grid",),
}
"""The fragments of each tab, besides those that all tabs have. Each has a template in `templates/parts/`."""
_MACHINE_PARTS: Final = ("state", "jobs", "log", "details", "resize", "choices", "check", "sharing")
"""The further fragments of a machine's page. Each is a macro in `templates/parts/machine.html`."""


class View(NamedTuple):
    """The part of the page that a browser has open. Equal views share their rendered fragments."""

    tab: str
    """The open tab: "files", "overview" or "machine"."""
    subject: str = ""
    """The top-level name that contains the open folder, or "" at the top. On a machine's page, the id of its node."""
    may_change: bool = False
    may_read_all: bool = False
    zone: tzinfo | None = None


class SentFragments:
    """A hash of each fragment that one browser shows, so that only changes are sent to it."""

    def __init__(self) -> None:
        self._hashes: dict[str, int] = {}

    def take_changed(self, fragments: Fragments) -> Iterator[tuple[str, Markup]]:
        """Yield the name and HTML of each fragment that has changed, and record it as shown."""
        for name, html in fragments.items():
            if self._hashes.get(name) != hash(html):
                self._hashes[name] = hash(html)
                yield name, html


def fragments_of(templates: Templates, page: Page, view: View) -> Fragments:
    """Render the fragments of a view. For a folder, only a hash named `mark` is included; the browser fetches the
    listing again when that hash changes.
    """

    def part(name: str) -> Markup:
        template = templates.get_template(f"parts/{name}.html")
        html = template.render(page=page, may_change=view.may_change, tab=view.tab, subject=view.subject)
        # The template has autoescape on, so its output is safe to mark as HTML.
        return Markup(html)  # noqa: S704

    found = {"truth": part("truth"), "spoken": escape(page.headline.spoken)}
    found |= {name: part(name) for name in _PARTS.get(view.tab, ())}
    if view.tab == "overview" and view.may_change:
        found |= {name: part(name) for name in ("protections", "planners")}
    if view.tab == "overview" and view.may_read_all:
        found["latest"] = part("latest")
    if view.tab == "machine":
        found |= _machine_fragments(templates, page, view)
    if view.tab == "files":
        entries = (each for each in page.status.entries if view.subject in ("", each.name))
        facts = [(each.name, each.size_bytes, each.file_count, each.changed_unix_ms, each.health) for each in entries]
        found["mark"] = escape(short_hash(repr(facts)))
        is_problem_reported = page.status.health_without_problems is not None
        has_problem = is_problem_reported or page.status.health is Health.AT_RISK
        if not page.status.entries and not has_problem:  # hidden within the fragment, so that an update can show it
            found["truth"] = Markup("<div hidden>{}</div>").format(found["truth"])
    return found


def _machine_fragments(templates: Templates, page: Page, view: View) -> Fragments:
    values = page.machine(view.subject, is_admin=view.may_change)
    if values is None:
        return dict.fromkeys(_MACHINE_PARTS, Markup()) | {"state": Markup("<p>It is no longer part of your pool.</p>")}
    macros = templates.get_template("parts/machine.html").make_module(
        {"page": page, "may_change": view.may_change, **values}
    )
    return {name: getattr(macros, name)() for name in _MACHINE_PARTS}
