"""Describes a node's mounts with units, and its shares of `ralnode smb add`, as jobs for the pool's record."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from ralnode.internal import jobs
from ralnode.internal.extension import NodeAccess
from ralnode.internal.jobs import Job
from ralnode.internal.system.mount_units import MountUnit
from ralnode.localfs.walk import text_of
from ralnode.namespace.write.add_rules import AddTarget
from ralnode.util.folders import joined
from ralnode_command_mount.smb.places import Places
from ralnode_command_mount.smb.share import Share


async def find_jobs(node: NodeAccess, places: Places, units: Sequence[MountUnit]) -> list[Job]:
    """Return the jobs behind a node's enabled mounts, except for the users' shares. Raise RalnodeError."""
    for_smb = [unit.name for unit in units if unit.mount_point.is_relative_to(places.mounts_dir)]
    found = [
        Job(jobs.MOUNT, text_of(str(unit.mount_point)), tuple(map(text_of, unit.options)), unit.name)
        for unit in units
        if unit.name not in for_smb
    ]
    if for_smb:
        # This module imports the mount's protocol, which a machine without shares does not need.
        from ralnode_command_mount.smb.units import installed_shares

        shares = await asyncio.to_thread(installed_shares, places)
        found += [await _share_job(node, share) for share in shares if places.unit(share).name in for_smb]
    return found


async def _share_job(node: NodeAccess, share: Share) -> Job:
    options = [f"--user={share.user}"]
    if share.is_time_machine:
        destination = await node.writes.destinations.resolve(AddTarget(joined(share.folder, "backup")))
        options += ["--time-machine", f"--quota={destination.policy.quota_bytes}B"]
    return Job(jobs.SMB_SHARE, share.folder or "/", tuple(options), share.name)
