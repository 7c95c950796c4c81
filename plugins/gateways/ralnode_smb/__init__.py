"""The plugin that shares mounted folders of the pool through the distribution's Samba (`ralnode smb`).

Read command.py first. This is the one plugin that imports another, because every share is a mount.

A share of `smb add` has a systemd unit that mounts the folder for one Unix account (units.py), and a section of Samba's
configuration (configuration.py). sharing.py changes both together, and upgrade.py brings stored ones up to date.

`smb enable` mounts the whole pool once (enabling.py). The root helper (helper.py) then turns the pool's users into a plan
(user_plan.py), and applies that plan to Samba (user_shares.py). other_shares.py keeps those users out of the
administrator's own shares. sending.py passes their passwords on to another machine. node/ is the plugin's part of the node.
"""

from ralnode.cliapi import ACCESS, CommandPlugin

COMMAND = CommandPlugin(
    "Share a folder of the pool over SMB, through Samba.",
    "ralnode_smb.command:app",
    ACCESS,
    before="password",
)
