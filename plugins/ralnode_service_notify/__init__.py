"""Notifications: the service that tells the owner of problems (plugin.py), and `ralnode notify` (command.py)."""

from ralnode.cliapi import CLUSTER, CommandPlugin

COMMAND = CommandPlugin("Get a message when your files are not safe.", "ralnode_service_notify.command:app", CLUSTER)
