"""Registers the service `notify` (service.py) with the node, and the control commands that `ralnode notify` sends."""

from __future__ import annotations

from ralnode.api import NodeCommand, Provider, Service, hookimpl
from ralnode_service_notify.model import SERVICE, AddParams, NotifyOptions, TargetParams
from ralnode_service_notify.service import Notifications


@hookimpl
def provide_service() -> Provider[Service]:
    return Provider(SERVICE, Notifications, NotifyOptions, "sends a message when a problem lasts, and when it ends")


@hookimpl
def provide_node_commands() -> list[NodeCommand]:
    # The service itself asks other machines for the list, which needs `from_page`. No answer holds a secret.
    return [
        NodeCommand("notify_list", Notifications.overview, service=SERVICE, from_peer=True, from_page=True),
        NodeCommand("notify_add", Notifications.add, AddParams, service=SERVICE, from_peer=True),
        NodeCommand("notify_remove", Notifications.remove, TargetParams, service=SERVICE, from_peer=True),
        NodeCommand("notify_test", Notifications.test, TargetParams, service=SERVICE, from_peer=True),
    ]
