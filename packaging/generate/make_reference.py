"""Write the manual's reference pages from the program: commands, settings, JSON API and metrics.

`make_reference.py` rewrites them in ralnode/docs, and `make_reference.py FOLDER` writes them there. The words come from
help texts, packaging/ralnode.toml and docstrings, so change them in those places.
"""

from __future__ import annotations

import dataclasses
import enum
import inspect
import os
import re
import sys
import typing
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import make_docs
import typer
from starlette.routing import Route

from ralnode.api import ClusterStatus, EventLine
from ralnode.api.damaged import DamagedPage
from ralnode.api.tree_answers import FileAnswer, FolderAnswer, LogAnswer, TrashAnswer
from ralnode.cli.arguments import split_line
from ralnode.cli.assembly import COMPLETION_VARIABLE, PANELS, build
from ralnode.core.config.schema import NodeOptions, UseOptions
from ralnode.core.plugins.finder import Where
from ralnode.core.plugins.host import load
from ralnode.monitoring.recorder import UsageAnswer
from ralnode.node.metrics.table import TABLE
from ralnode_ui_web.actions import ACTIONS
from ralnode_ui_web.app import Site
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.route_rights import Need, need_of_route

DOCS = Path(__file__).parents[2] / "ralnode" / "docs"
NOTICE = "<!-- Written by packaging/generate/make_reference.py. Do not edit. -->"
NO_PLUGINS = {"RALNODE_PLUGINS_DIR": "", "HOME": "/nonexistent"}
ANSWERS = (ClusterStatus, EventLine, FolderAnswer, FileAnswer, LogAnswer, TrashAnswer, DamagedPage, UsageAnswer)
SCOPES = {
    Need.NOTHING: "none", Need.READ: "view", Need.STATUS: "view", Need.METRICS: "metrics", Need.UPLOAD: "add",
    Need.WRITE: "admin", Need.SHARE: "admin", Need.ADMIN: "admin",
}  # fmt: skip
"""The scope with which a key meets each need of a route."""
CHECKS = ("/healthz", "/readyz", "/safez", "/metrics")

EXIT_CODES = """\
| Exit code | Meaning |
|---|---|
| 0 | success |
| 1 | a check found something, as in `status --check`, `verify` and `doctor` |
| 64 | wrong command line |
| 66 | not found |
| 69 | no node answers, or no copy can be reached |
| 74 | disk or network error on this machine; no room |
| 77 | refused |
| 78 | wrong configuration |"""

SETTINGS_INTRO = """\
# Settings

This page lists every setting of `ralnode.toml`. Copies, history and quotas are [set for each folder](folders.md) instead.

A node reads the file that `--config` names, or else the one in `RALNODE_CONFIG`. Without either, it looks for
`~/.config/ralnode/ralnode.toml` and then `/etc/ralnode/ralnode.toml`; root looks in the opposite order. Environment
variables override the file, and flags override both. For example, `RALNODE_CAPACITY` sets `[node] capacity`, and
`RALNODE_USE_PLANNER` sets `[use] planner`.

Restart the node after a change. `ralnode doctor` shows the values of `[node]` and `[use]`, and where each comes from.

## Sizes and times

A setting for a size or a time has two spellings, and the tables below show only one of them. The long name ends in
`_bytes` or `_seconds` and takes a plain number. The short name lacks that ending and takes
[a value with a unit](everyday.md#writing-sizes-times-and-addresses).

| With a unit | As a plain number |
|---|---|
| `delay = "10min"` | `delay_seconds = 600` |
| `capacity = "500 GB"` | `capacity_bytes = 500_000_000_000` |

`delay = 600` is refused, because it names no unit. `give_up_minutes` and `group_milliseconds` take only plain numbers."""

API_INTRO = """\
# JSON API

This page lists the routes that the [status page](page.md) serves to programs, and their answers. A script on a machine of
the pool can also run commands with `--json`.

<!-- recipe: api -->
```sh
KEY=$(ralnode key add script --scope view --scope add --json | jq -r .token)
curl -fsS -H "Authorization: Bearer $KEY" -T notes.txt 'http://127.0.0.1:9080/api/v1/upload?name=notes.txt&folder=inbox'
curl -fsS -H "Authorization: Bearer $KEY" http://127.0.0.1:9080/api/v1/files/inbox
```

An access key for the API is valid on the machine that made it, and the scope `admin` includes the others. `/metrics` also answers the
scope `view`, and any client on its own machine until the pool has [users](users.md). [Figures](rules/page.md#without-a-sign-in) may need no key either.
Percent-encode paths.

An error is `{"error", "class", "exit_code"}`, with the status 400 (bad request), 401 (no valid key), 403 (wrong scope
or origin), 404, 409 (refused), 413 (too large), 421 (unknown host name), 429 (too often), 503 (unavailable) or 507
(no room)."""

ACTIONS_INTRO = """\
## Actions

The field `node` takes a node's name or id. To turn on a switch such as `now`, send `true`. Where an action is "confirmed
by" a name, send that name in the field `typed`. A change that leaves some files on only one machine is refused unless you
send `one_copy`."""


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(one_line(cell).replace("|", r"\|") for cell in row) + " |" for row in (header, *rows)]
    return "\n".join([lines[0], "|" + "---|" * len(header), *lines[1:]])


def one_line(text: str | None) -> str:
    return " ".join((text or "").split())


def commands() -> Iterator[str]:
    os.environ.update(NO_PLUGINS | {COMPLETION_VARIABLE: "none"})  # loads every command, and only those built in
    whole: Any = typer.main.get_command(build(split_line([])))
    yield "# Commands"
    links = [(each.rich_help_panel, f"[{name}](#ralnode-{name})") for name, each in subcommands(whole)]
    yield table(
        ("Job", "Commands"), ((job, " · ".join(link for panel, link in links if panel == job)) for job in PANELS)
    )
    yield "These options go with every command:"
    yield parameters(whole)
    yield EXIT_CODES
    for name, command in subcommands(whole):
        yield from command_section(f"ralnode {name}", command)


def subcommands(group: Any) -> list[tuple[str, Any]]:
    return sorted((name, each) for name, each in getattr(group, "commands", {}).items() if not each.hidden)


def command_section(words: str, command: Any) -> Iterator[str]:
    yield f"{'#' * len(words.split())} {words}"
    for part in inspect.cleandoc(command.help or "").split("\n\n"):
        if part.startswith("\b"):
            lines = [line.strip() for line in part.splitlines()[1:] if not line.startswith("Example")]
            yield "\n".join(["```sh", *(re.sub(r"( {2,})", r"\1# ", line, count=1) for line in lines), "```"])
        else:
            yield one_line(part)
    if any(not getattr(each, "hidden", False) for each in command.params):
        yield parameters(command)
    for name, each in subcommands(command):
        yield from command_section(f"{words} {name}", each)


def parameters(command: Any) -> str:
    shown = [each for each in command.params if not getattr(each, "hidden", False)]
    return table(("Argument", "Meaning"), ((f"`{usage(each)}`", meaning(each)) for each in shown))


def usage(param: Any) -> str:
    value = param.metavar or param.name.rstrip("_").upper()
    if param.param_type_name != "option":
        return str(value)
    names = ", ".join([*param.opts, *param.secondary_opts])
    return names if param.is_flag else f"{names} {value}"


def meaning(param: Any) -> str:
    default = param.show_default if isinstance(param.show_default, str) else param.show_default and param.default
    is_told = default and not getattr(param, "is_flag", False)
    return f"{param.help or ''} Default: {default}." if is_told else param.help or ""


def settings() -> Iterator[str]:
    offers = load(Where(NO_PLUGINS)).offers
    classes = {"node": NodeOptions, "use": UseOptions} | {
        f"{each.role}.{each.provider.name}": each.provider.options for each in offers
    }
    yield SETTINGS_INTRO
    _, *parts = re.split(r"\n\n((?:#.*\n)*)\[(.+)\]\n", make_docs.config())
    for comment, name, body in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
        yield f"## [{name}]"
        if comment:
            yield uncommented(comment)
        yield table(("Setting", "Default", "Meaning"), setting_rows(body, classes[name]))


def setting_rows(body: str, options: type) -> Iterator[tuple[str, str, str]]:
    """Yield a row for each setting in a table of the configuration file, described by the comment above it."""
    fields = {each.name: each for each in dataclasses.fields(options)}
    for comment, key, value in re.findall(r"^((?:# .*\n)*)#(\w+) = (.*)$", body, re.MULTILINE):
        (name,) = {key, f"{key}_bytes", f"{key}_seconds"} & fields.keys()
        is_default = options is UseOptions or make_docs.default(fields[name]) not in (None, "", ())
        example = "" if is_default or value in ('""', "[]") else f" Example: `{value}`"
        yield f"`{key}`", f"`{value}`" if is_default else "", uncommented(comment) + example


def uncommented(comment: str) -> str:
    return one_line(re.sub("^# ?", "", comment, flags=re.MULTILINE))


def api() -> Iterator[str]:
    site = Site(Mock(), WebOptions(), Mock(), Mock(), Mock())
    routes = [each for each in site.routes if isinstance(each, Route)]
    served = sorted((each for each in routes if each.path.startswith(("/api/", *CHECKS))), key=lambda each: each.path)
    yield API_INTRO
    yield "## Routes"
    yield table(("Route", "Scope", "Meaning"), route_rows(served))
    yield ACTIONS_INTRO
    yield table(("Action", "Meaning"), ((f"`{name}`", documentation(make)) for name, make in ACTIONS.items()))
    yield "## Answers"
    yield "Times that end in `unix_ms` are milliseconds since 1970. Tuples are JSON arrays."
    for each in answer_types():
        yield f"### {each.__name__}"
        yield from answer_section(each)


def route_rows(routes: Sequence[Route]) -> Iterator[tuple[str, str, str]]:
    """Yield a row for each function, with all the paths that lead to it."""
    for endpoint in dict.fromkeys(each.endpoint for each in routes):
        own = [each for each in routes if each.endpoint == endpoint]
        (method,) = (own[0].methods or set()) - {"HEAD"}
        paths = ", ".join(f"`{each.path_format}`" for each in own)
        yield f"{method} {paths}", SCOPES[need_of_route(method, own[0].path_format)], documentation(endpoint)


def documentation(function: Any) -> str:
    assert function.__doc__, f"{function.__qualname__} needs a docstring for the reference"
    return str(function.__doc__)


def answer_types() -> list[type]:
    """Return the dataclasses and enumerations that answers are made of."""
    found: list[type] = list(ANSWERS)
    for each in found:
        hints = typing.get_type_hints(each).values() if dataclasses.is_dataclass(each) else ()
        found += dict.fromkeys(kind for hint in hints for kind in own_types(hint) if kind not in found)
    return found


def own_types(hint: Any) -> Iterator[type]:
    if isinstance(hint, type) and (dataclasses.is_dataclass(hint) or issubclass(hint, enum.Enum)):
        yield hint
    for each in typing.get_args(hint):
        yield from own_types(each)


def answer_section(kind: type) -> Iterator[str]:
    meanings = make_docs.docstrings(kind)
    if issubclass(kind, enum.Enum):
        yield "One of " + ", ".join(f"`{each.value}`" for each in kind) + "."
    else:
        rows = ((f"`{each.name}`", f"`{each.type}`", meanings.get(each.name, "")) for each in dataclasses.fields(kind))
        yield table(("Field", "Type", "Meaning"), rows)


SCRAPE = """\
```yaml
scrape_configs:
  - job_name: ralnode
    scrape_interval: 30s
    # Once the pool has users, or from another machine, Prometheus needs the access key
    # that `ralnode key add prometheus --scope metrics --days 3650` prints:
    # authorization: {credentials_file: /etc/prometheus/ralnode-token}
    static_configs:
      - targets: ["127.0.0.1:9080"]
```

Import `grafana-dashboard.json` into Grafana, and list `prometheus-alerts.yml` under `rule_files:`. Both are in the
source's `packaging/monitoring/` folder, and the Debian package puts them into `/usr/share/doc/ralnode`.
[Monitoring](monitoring.md) has checks and notifications that need no Prometheus."""


def metrics() -> str:
    """Return the text of docs/metrics.md."""
    lines = [
        "# Metrics",
        "",
        "This page lists the metrics that the status page exports at `/metrics`, in Prometheus's text format 0.0.4.",
        "",
        SCRAPE,
    ]
    for title, specs in TABLE.items():
        lines += ["", f"## {title}", "", "| name | kind | labels | meaning |", "|---|---|---|---|"]
        lines += [f"| `{s.name}` | {s.kind} | {', '.join(s.labels)} | {s.help} |" for s in specs]
    return "\n".join(lines)


def write(folder: Path) -> None:
    pages = {"commands": commands(), "settings": settings(), "api": api(), "metrics": [metrics()]}
    for name, paragraphs in pages.items():
        (folder / f"{name}.md").write_text("\n\n".join([NOTICE, *paragraphs]) + "\n", encoding="utf-8")


if __name__ == "__main__":
    write(Path(sys.argv[1]) if sys.argv[1:] else DOCS)
