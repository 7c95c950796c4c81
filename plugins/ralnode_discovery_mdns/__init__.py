"""Finds peers on the same LAN by multicast DNS, with nothing to configure. A finding is only a hint: the transport dials and checks."""

from ralnode.api import Context, Discovery, Provider, hookimpl
from ralnode_discovery_mdns.options import MdnsOptions


@hookimpl
def provide_discovery() -> Provider[Discovery]:
    return Provider("mdns", _build, MdnsOptions, "peers on the same LAN, by multicast DNS")


def _build(context: Context, options: MdnsOptions) -> Discovery:
    from ralnode_discovery_mdns.discovery import MdnsDiscovery  # noqa: PLC0415 - takes no memory while it is off

    return MdnsDiscovery(context, options)
