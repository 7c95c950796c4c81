"""Loads the effective configuration: one TOML file, overridden by the environment, overridden by flags.

`load` returns a `Config`, which also records where each value came from. `[node]` and `[use]` are parsed at once. The
tables of providers, such as `[gossip.swim]`, stay raw until the plugins are loaded and `Config.provider_options` can
parse them. Nothing is saved here; identity/data_dir.py holds the settings that a node remembers.
"""

from __future__ import annotations

import os
import socket
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields, is_dataclass, replace
from pathlib import Path
from typing import Any, Final, get_type_hints

from ralnode.api import ConfigError
from ralnode.core.config import disk_host
from ralnode.core.config.host import last_setting
from ralnode.core.config.parsing import as_written, convert, convert_text, field_of, parse, suggest, with_line
from ralnode.core.config.retired_settings import translate_settings
from ralnode.core.config.schema import NodeOptions, OptionError, UseOptions
from ralnode.core.config.toml_file import Line, key_lines, parse_toml
from ralnode.core.plugins.roles import ROLES
from ralnode.text.decoding import UndecodableError, decode_text
from ralnode.text.peer_text import TRANSPORT_PORT, likely_transport
from ralnode.util.named_files import read_small

SYSTEM_FILE: Final = Path("/etc/ralnode/ralnode.toml")
SYSTEM_DATA_DIR: Final = Path("/var/lib/ralnode")
PREFIX: Final = "RALNODE_"
NOT_OPTIONS: Final = frozenset({"CONFIG", "PLUGINS", "PLUGINS_DIR", "SOCKET"})
"""The variables that begin with `PREFIX` but are no settings. Other modules read them."""

ALIASES: Final[Mapping[str, str]] = {
    "XNODE_NAME": "name",
    "XNODE_GROUP_NAME": "group",
    "XNODE_P2P_PORT": "transport_port",
    "XNODE_GOSSIP_PORT": "gossip_port",
    "XNODE_HTTP_PORT": "page_port",
    "XNODE_KNOWN_PEERS": "known_peers",
}
"""The environment variables of the proof of concept that preceded ralnode, and the settings that they still set."""

_CERTIFICATE_KEYS: Final = frozenset({"tls_certificate", "tls_key"})
_SECTIONS: Final[Mapping[str, type]] = {"node": NodeOptions, "use": UseOptions}


@dataclass(frozen=True, slots=True)
class Config:
    """The configuration of a node.

    `provenance` maps a key such as `node.name` to the origin of its value. A key that is absent has its default.
    """

    node: NodeOptions
    use: UseOptions
    tables: Mapping[str, Mapping[str, Mapping[str, Any]]] = field(default_factory=dict)
    """The providers' unparsed tables, by role and then by provider name."""
    provenance: Mapping[str, str] = field(default_factory=dict)
    path: Path | None = None
    """The file that was read, if any."""
    warnings: tuple[str, ...] = ()
    lines: Mapping[str, Mapping[str, Line]] = field(default_factory=dict)
    """The line of each key in the file, by the dotted name of its table and then by key."""

    def provider_options(self, role: str, name: str, cls: type) -> Any:
        """Parse one provider's table into its options dataclass `cls`. Raise ConfigError if the table is invalid."""
        where = f"[{role}.{name}] in {self.path or 'flags'}"
        table = self.tables.get(role, {}).get(name, {})
        if role in ("gateway", "ui") and is_dataclass(cls) and {each.name for each in fields(cls)} >= _CERTIFICATE_KEYS:
            table = self.with_certificate(table)
        return parse(cls, table, where, self.lines.get(f"{role}.{name}"))

    def with_certificate(self, table: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return a listener's table with the TLS certificate of `[node]` added.

        A table that has a certificate key of its own is left unchanged, even if the value is empty, which turns TLS
        off.
        """
        node = self.node
        if node.tls_certificate is None or not _CERTIFICATE_KEYS.isdisjoint(table):
            return table
        return {
            **table,
            "tls_certificate": str(node.tls_certificate),
            "tls_key": str(node.tls_key or node.tls_certificate),
        }

    def effective(self) -> list[tuple[str, Any, str]]:
        """List the key, value and origin of every setting in `[node]` and `[use]`. The join code is masked."""
        rows = []
        for section, options in (("node", self.node), ("use", self.use)):
            for each in fields(options):
                key, value = f"{section}.{each.name}", getattr(options, each.name)
                shown = "(set)" if each.name == "join_code" and value else value
                rows.append((key, shown, self.provenance.get(key, "default")))
        return rows


def load(
    environ: Mapping[str, str],
    flags: Mapping[str, Any] | None = None,
    path: Path | None = None,
    *,
    hostname: str | None = None,
    is_root: bool | None = None,
) -> Config:
    """Read the configuration file, and override it with the environment and then with `flags`.

    The file is `path`, or else `RALNODE_CONFIG`, or else the first of `usual_files` that can be read. `flags` has keys
    such as `node.capacity` or `use.planner`; a value of None is ignored, and a string is converted to the setting's
    type. Raise ConfigError for an invalid setting or an unreadable file.
    """
    is_root = os.geteuid() == 0 if is_root is None else is_root
    layers = _Layers()
    found, text = _read_file(environ, path, is_root, layers.warnings)
    tables = layers.take_file(found, text) if found else {}
    if found and "join_code" in layers.values["node"] and found.stat().st_mode & stat.S_IROTH:
        layers.warnings.append(
            f"{found} contains the join code, and every user of this machine can read it; run: chmod o-r {found}"
        )
    if found and (disk_host.is_made_by_disk_add(text) or _is_instance(found)):
        layers.take_host_of_main_node(
            found.with_name(SYSTEM_FILE.name), is_own_derived=disk_host.has_derived_host(text)
        )
    layers.take_environment(environ)
    layers.take_flags(flags or {})
    use = UseOptions(**layers.values["use"])
    node = _fill_in(_node_options(layers), environ, hostname or socket.gethostname(), is_root, layers.provenance)
    layers.warnings += _peer_warnings(node, layers.places.get("node.known_peers", ""))
    return translate_settings(Config(node, use, tables, layers.provenance, found, tuple(layers.warnings), layers.lines))


def _is_instance(file: Path) -> bool:
    """Tell whether a file configures a node of the service other than the main one."""
    return file.parent == SYSTEM_FILE.parent and file != SYSTEM_FILE


def _node_options(layers: _Layers) -> NodeOptions:
    try:
        return NodeOptions(**layers.values["node"])
    except OptionError as error:
        place, written = layers.places.get(f"node.{error.key}"), layers.written.get(f"node.{error.key}")
        message = f"{written}: {error.reason}" if written and error.number is not None else str(error)
        raise ConfigError(f"[node] {message}" + (f" ({place})" if place else "")) from error


def _peer_warnings(node: NodeOptions, place: str) -> Iterator[str]:
    """Yield a warning for each known peer that seems to be given with its gossip or page port, not its transport
    port.
    """
    for peer in node.known_peers:
        likely = likely_transport(peer, node.gossip_port, node.transport_port)
        if likely != peer:
            yield (
                f"{place}: {peer} looks like a gossip or page port, so {likely} is tried too. "
                "Name each peer by its transport_port"
            )
        elif place.endswith("XNODE_KNOWN_PEERS") and peer.port not in (TRANSPORT_PORT, node.transport_port):
            yield f"{place}: if {peer} is that machine's gossip port, it will not answer; give its XNODE_P2P_PORT instead"


class _Layers:
    """The settings collected so far, by section and field, with their origins. Each source overrides the earlier
    ones.
    """

    def __init__(self) -> None:
        self.values: dict[str, dict[str, Any]] = {"node": {}, "use": {}}
        self.provenance: dict[str, str] = {}
        self.places: dict[str, str] = {}
        """The origin of each value as in `provenance`, but with the line number for values from the file."""
        self.lines: dict[str, dict[str, Line]] = {}
        self.written: dict[str, str] = {}
        """The spelling of each value that comes from the file."""
        self.warnings: list[str] = []
        self._hints = {section: get_type_hints(cls) for section, cls in _SECTIONS.items()}

    def take_file(self, path: Path, text: str) -> dict[str, dict[str, dict[str, Any]]]:
        """Apply the file's `[node]` and `[use]` sections, and return the providers' tables unparsed."""
        tables: dict[str, dict[str, dict[str, Any]]] = {}
        self.lines = key_lines(text)
        for section, table in _parse_file(path, text).items():
            where = with_line(f"in {path}", self.lines.get(""), section)
            if not isinstance(table, dict) and section not in _SECTIONS:
                header = "use" if section in ROLES else "node"
                raise ConfigError(f"{where}: {section!r} is outside any section; put it below a line [{header}]")
            if section not in _SECTIONS and section not in ROLES:
                raise ConfigError(f"{where}: unknown section [{section}]{suggest(section, (*_SECTIONS, *ROLES))}")
            if not isinstance(table, dict):
                raise ConfigError(f"{where}: {section} must be a table, as [{section}]")
            if section in ROLES:
                tables[section] = _provider_tables(section, table, where)
                continue
            for key, value in table.items():
                self._take_setting(path, section, key, value)
        return tables

    def _take_setting(self, path: Path, section: str, key: str, value: Any) -> None:
        place = with_line(str(path), self.lines.get(section), key)
        where = f"[{section}] in {place}"
        name = field_of(_SECTIONS[section], key, value, where)
        if f"{section}.{name}" in self.provenance:
            raise ConfigError(f"{where}: {name!r} is given twice; keep one of them")
        if (name, value) == ("data_dir", "") and os.access("identity.key", os.F_OK):
            value = "."  # "" once meant the working directory, and a node lives there
            self.warnings.append(f"{where}: data_dir is empty, and the node is in {Path.cwd()}; write that path there")
        written = as_written(self.lines.get(section), key, value)
        self._set(section, name, convert(value, self._hints[section][name], name, where, written), str(path))
        self.written[f"{section}.{name}"] = written
        self.places[f"{section}.{name}"] = place

    def take_host_of_main_node(self, main_file: Path, *, is_own_derived: bool) -> None:
        """Give a further disk the host that the main node's file sets, unless the owner has set one for this disk.

        `is_own_derived` says that the disk's file has a derived host, which `disk add` once saved. That host is ignored.
        """
        if is_own_derived:
            self.values["node"].pop("host", None)
            self.provenance.pop("node.host", None)
        if self.values["node"].get("host"):
            return
        try:
            host = disk_host.read_host_setting(main_file)
        except (OSError, ValueError) as error:
            self.warnings.append(f"cannot read the host in {main_file}, so this disk keeps its host: {error}")
            host = last_setting()
        if host:
            self._set("node", "host", host, str(main_file))

    def take_environment(self, environ: Mapping[str, str]) -> None:
        """Apply the environment. `RALNODE_` variables override their `ALIASES`, and empty variables are ignored."""
        for variable, name in ALIASES.items():
            if environ.get(variable):
                self._take_text("node", name, environ[variable], f"environment {variable}")
        for variable in sorted(environ):
            if variable.startswith(PREFIX) and variable.removeprefix(PREFIX) not in NOT_OPTIONS and environ[variable]:
                self._take_variable(variable, environ[variable])

    def take_flags(self, flags: Mapping[str, Any]) -> None:
        for key, value in flags.items():
            if value is None:
                continue
            section, _, name = key.partition(".")
            where = f"flag --{name.replace('_', '-')}"
            name = field_of(_SECTIONS[section], name, value, where)
            parser = convert_text if isinstance(value, str) else convert
            self._set(section, name, parser(value, self._hints[section][name], name, where), where)

    def _take_variable(self, variable: str, text: str) -> None:
        word = variable.removeprefix(PREFIX).lower()
        section, name = ("use", word.removeprefix("use_")) if word.startswith("use_") else ("node", word)
        try:
            name = field_of(_SECTIONS[section], name, text, variable)
        except ConfigError as error:
            self.warnings.append(f"environment variable ignored: {error}")
            return
        self._take_text(section, name, text, f"environment {variable}")

    def _take_text(self, section: str, name: str, text: str, origin: str) -> None:
        self._set(section, name, convert_text(text, self._hints[section][name], name, origin), origin)

    def _set(self, section: str, name: str, value: Any, origin: str) -> None:
        if value is not None:  # an empty path is not set
            self.values[section][name] = value
            self.written.pop(f"{section}.{name}", None)
            self.provenance[f"{section}.{name}"] = self.places[f"{section}.{name}"] = origin


def _provider_tables(role: str, table: Mapping[str, Any], where: str) -> dict[str, dict[str, Any]]:
    for name, inner in table.items():
        if not isinstance(inner, dict):
            raise ConfigError(f"{where}: {name!r} stands directly in [{role}]; it belongs into [{role}.PROVIDER]")
    return dict(table)


def _read_file(
    environ: Mapping[str, str], path: Path | None, is_root: bool, warnings: list[str]
) -> tuple[Path | None, str]:
    explicit = path or (Path(environ["RALNODE_CONFIG"]) if environ.get("RALNODE_CONFIG") else None)
    for each in [explicit] if explicit else usual_files(environ, is_root):
        try:
            text = decode_text(read_small(each))
        except FileNotFoundError:
            if explicit:
                raise ConfigError(f"cannot read the configuration {each}: there is no such file") from None
            continue
        except OSError as error:
            if explicit or not isinstance(error, PermissionError):
                raise ConfigError(f"cannot read the configuration {each}: {error.strerror}") from error
            warnings.append(f"ignored the configuration {each}: {error.strerror}; choose another with --config")
            continue
        except UndecodableError as error:
            raise ConfigError(f"cannot read the configuration {each}: {error}") from error
        return each, text
    return None, ""


def _parse_file(path: Path, text: str) -> Mapping[str, Any]:
    try:
        return parse_toml(text)
    except ValueError as error:
        raise ConfigError(f"cannot read the configuration {path}: {error}") from error


def usual_files(environ: Mapping[str, str], is_root: bool) -> list[Path]:
    """List the default configuration files in order of precedence: the user's own file first, except for root."""
    mine = user_dir(environ, "XDG_CONFIG_HOME", ".config") / "ralnode.toml"
    return [SYSTEM_FILE, mine] if is_root else [mine, SYSTEM_FILE]


def user_dir(environ: Mapping[str, str], variable: str, fallback: str) -> Path:
    """Return ralnode's folder in an XDG base directory. A relative value of `variable` is ignored, as XDG specifies."""
    base = Path(environ.get(variable, ""))
    return (base if base.is_absolute() else Path(environ.get("HOME") or "/") / fallback) / "ralnode"


def _fill_in(
    node: NodeOptions, environ: Mapping[str, str], hostname: str, is_root: bool, provenance: dict[str, str]
) -> NodeOptions:
    """Fill in the defaults that depend on this machine: the node's name and its data folder."""
    if not node.name:
        node = replace(node, name=hostname)
        provenance["node.name"] = "default: this machine's host name"
    if node.data_dir is None:
        data_dir, why = default_data_dir(environ, is_root)
        node = replace(node, data_dir=data_dir)
        provenance["node.data_dir"] = f"default: {why}"
    return node


def default_data_dir(environ: Mapping[str, str], is_root: bool) -> tuple[Path, str]:
    """Return the default data folder, and a few words on why it was chosen."""
    given = environ.get("STATE_DIRECTORY", "").split(":")[0]
    if given:
        return Path(given), "STATE_DIRECTORY from systemd"
    if is_root:
        return SYSTEM_DATA_DIR, "for root"
    return user_dir(environ, "XDG_DATA_HOME", ".local/share"), "XDG_DATA_HOME"
