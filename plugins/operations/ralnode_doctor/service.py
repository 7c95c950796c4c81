"""The doctor's check of the systemd service. It reports whether the units start at boot, whether the further disks run,
and whether the address filter (IPAddressDeny= and IPAddressAllow=) blocks addresses that the node needs.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_network
from pathlib import Path

from ralnode.api import ClusterStatus, UnavailableError
from ralnode.api.checks import Finding
from ralnode.api.lan import Ip, own_addresses, published_hosts
from ralnode.cli import systemd_service
from ralnode.cli.client import NodeClient, without_diagnosis
from ralnode.core.process.address_filter import lift_command
from ralnode.internal.system import units
from ralnode.internal.system.config_file import read_settings
from ralnode.internal.system.host_warnings import find_host_warnings
from ralnode.internal.system.layout import Layout
from ralnode.util.wall_clock import wall_ms
from ralnode_doctor.finding import Target, bad, ok, warning


def has_failed(target: Target) -> bool:
    """Tell whether the configuration belongs to a service whose last run has failed."""
    layout, path = Layout(), target.config.path
    if not layout.is_running_system or path is None or path.parent != layout.config_dir:
        return False
    return systemd_service.has_failed(layout.unit_of(path))


def check(target: Target) -> Iterator[Finding]:
    """Report on the start at boot, the further disks and the address filter, if the configuration belongs to a service."""
    layout, config = Layout(), target.config
    if not layout.is_running_system or config.path is None or config.path.parent != layout.config_dir:
        return
    unit = layout.unit_of(config.path)
    disk_units = map(layout.unit_of, layout.disk_configs) if config.path == layout.config else ()
    for name in (unit, *disk_units):
        if state := units.show(name, "UnitFileState"):
            yield judge_boot(name, state)
    for disk_config in layout.disk_configs if config.path == layout.config else ():
        yield from _check_disk(layout, disk_config, target.status)
    for found, remedy in find_host_warnings(layout):
        yield warning("service", found, remedy)
    if units.show(unit, "IPAddressDeny"):
        is_public = any(table.get("dht") == "public" for table in config.tables.get("gateway", {}).values())
        hosts = published_hosts(config.node.listen_host, is_dual_stack=not config.node.listen_host)
        addresses = own_addresses(
            with_v6=any(":" in host for host in (config.node.listen_host, *hosts)), with_inner=False
        )
        yield judge_filter(unit, units.show(unit, "IPAddressAllow").split(), addresses, has_public_dht=is_public)


def _check_disk(layout: Layout, config: Path, status: ClusterStatus | None) -> Iterator[Finding]:
    """Report a further disk whose node does not run, unless the pool expects that node back."""
    unit = layout.unit_of(config)
    with suppress(UnavailableError):
        without_diagnosis(NodeClient([layout.control_socket(config)])).command("capacity")
        return
    name = read_settings(config).get(("node", "name"))
    nodes = status.nodes if status else ()
    is_announced = any(node.name == name and node.away_until_ms > wall_ms() for node in nodes)
    is_failed = systemd_service.has_failed(unit)
    if is_announced and not is_failed:
        yield ok("disk", f"{config.stem} is stopped, as was announced")
    else:
        finding = bad if status or is_failed else warning  # only a running main node knows what was announced
        yield finding(
            "disk", f"the node of the disk {config.stem} does not run", systemd_service.advice_if_stopped(unit)
        )


def judge_boot(unit: str, unit_file_state: str) -> Finding:
    """Report whether a unit with this `UnitFileState` starts at boot."""
    if unit_file_state == "enabled":
        return ok("service", f"{unit} starts at boot")
    remedy = f"sudo systemctl enable --now {unit}"
    if unit_file_state.startswith("masked"):
        remedy = f"sudo systemctl unmask {unit} && {remedy}"
    return warning("service", f"{unit} will not start at boot", remedy)


def judge_filter(unit: str, allowed: Sequence[str], addresses: Sequence[Ip], *, has_public_dht: bool) -> Finding:
    """Report whether a unit that denies all but the `allowed` networks can reach the networks of this machine's
    `addresses`, and the public DHT if it uses that.
    """
    networks = [ip_network(each, strict=False) for each in allowed]
    is_open = ip_network("0.0.0.0/0") in networks
    blocked = [f"the network of {ip}" for ip in addresses if not any(ip in network for network in networks)]
    if has_public_dht and not is_open:
        blocked.append("the public DHT")
    remedy = f"to allow all addresses: {lift_command(unit)}"
    if blocked:
        return warning("service", f"its address filter blocks {', '.join(blocked)}", remedy)
    if is_open:
        return ok("service", "may reach the internet")
    return ok("service", f"its address filter blocks lists, gateways and peers on the internet; {remedy}")
