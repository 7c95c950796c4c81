"""Registers the service `notify` (service.py) with the node, and the control commands that `ralnode notify` sends."""

from __future__ import annotations

from functools import partial

from ralnode.api import NodeCommand, Provider, Service, hookimpl
from ralnode_service_notify.model import SERVICE, AddParams, NotifyOptions, TargetParams
from ralnode_service_notify.service import Notifications


@hookimpl
def provide_service() -> Provider[Service]:
    return Provider(SERVICE, Notifications, NotifyOptions, "sends a message when a problem lasts, and when it ends")


@hookimpl
def provide_node_commands() -> list[NodeCommand]:
    # The page has a form for admins, and the service itself asks other machines for the list. No answer holds a secret.
    command = partial(NodeCommand, service=SERVICE, from_peer=True, from_page=True)
    return [
        command("notify_list", Notifications.overview),
        command("notify_add", Notifications.add, AddParams),
        command("notify_remove", Notifications.remove, TargetParams),
        command("notify_test", Notifications.test, TargetParams),
    ]
