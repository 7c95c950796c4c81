"""Saves a join code in the data folder of a stopped node, for `ralnode join` and `ralnode run --join`."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from ralnode.api import RefusedError
from ralnode.blocks.capacity import LAPTOP_CAPACITY_BYTES
from ralnode.identity.data_dir import DataDir
from ralnode.identity.data_dir_record import DataDirRecord
from ralnode.identity.identity import (
    KEY_FILE,
    replace_secret,
    store_secret,
    stored_secret,
)
from ralnode.identity.join_code import JoinCode
from ralnode.node.joining.former_pool import find_former_fingerprints, is_lone, is_lone_and_empty

STORES_ALREADY: Final = (
    "this machine is a member already, and may have copies that the pool needs. Nothing was changed. "
    "Leave --no-storage out, and run `ralnode storage off` while its node is online"
)


def save_code(
    folder: Path, code: JoinCode, *, again: bool = False, as_laptop: bool = False, is_leaving: bool = False
) -> bool:
    """Save the secret and the peers' addresses, and return whether the node thereby leaves a former pool.

    `is_leaving` says that the caller has found the running node without peers and files. Raise ConfigError if the node
    has another secret that it must keep. The folder's lock keeps the node from starting meanwhile.
    """
    DataDirRecord.of(folder, os.environ).check()
    with DataDir(folder) as data:
        former_fingerprints = find_former_fingerprints(data, code.secret)
        if former_fingerprints:
            is_leaving = is_leaving or is_lone_and_empty(data)
        may_have_missed_rotation = again and not (former_fingerprints and is_lone(data))
        if stored_secret(folder) is not None and not (is_leaving or may_have_missed_rotation):
            store_secret(folder, code.secret)  # raises unless this is the stored secret
        if as_laptop and not data.is_laptop():
            _make_laptop(data, is_leaving=is_leaving)
        if former_fingerprints:
            data.declare_pool(former_fingerprints)
        if is_leaving:
            data.forget_hints()
        replace_secret(folder, code.secret)
        data.remember_hints(code.addresses)
    return is_leaving


def _make_laptop(data: DataDir, *, is_leaving: bool) -> None:
    """Make a new member a laptop. Raise RefusedError if the node has run in this pool: only a running node can check
    that the others have room for its copies.
    """
    has_run = (data.path / KEY_FILE).exists()
    if has_run and not is_leaving:
        raise RefusedError(STORES_ALREADY)
    data.declare_laptop(True)
    if (data.wanted_capacity(None) or 0) > LAPTOP_CAPACITY_BYTES and not data.is_capacity_configured():
        data.declare_capacity(LAPTOP_CAPACITY_BYTES)  # the empty service had been given its share of the disk
