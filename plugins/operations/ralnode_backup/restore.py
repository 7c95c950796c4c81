"""Recreates a node from a backup, for `ralnode restore`: its keys, node records and namespace. The node later fetches
its blocks from its peers.

Nothing is deleted. Existing contents of the data folder are moved aside, and an existing node only with `force`.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from ralnode.access.sign_ins import end_reset_links, end_sign_ins
from ralnode.api import ConfigError, LocalError, NodeId, RefusedError, UsageError
from ralnode.api.files import atomic_write
from ralnode.core.config.effective import Config
from ralnode.core.plugins.host import PluginSet
from ralnode.core.plugins.selection import choose
from ralnode.dag import cid
from ralnode.disk.ballast import BALLAST_FILES
from ralnode.identity import fscrypt
from ralnode.identity.data_dir import LOCK_FILE, NODE_FILE, DataDir, Standing, has_only_preset_capacity
from ralnode.identity.identity import KEY_FILE, SECRET_BYTES, SECRET_FILE
from ralnode.identity.join_source import find_join_code
from ralnode.internal.offline_store import forget_replaced_node, open_offline_store
from ralnode.namespace.store import NamespaceStore
from ralnode.util.wall_clock import wall_ms
from ralnode_backup.archive import Contents

CONFIG_COPY: Final = "restored-ralnode.toml"
"""The name under which the backup's configuration is saved in the data folder. It never overwrites the active
configuration.
"""
_HOW_TO_ENCRYPT: Final = (
    "First create an encrypted data folder for the service: sudo ralnode install --new-node --disk FOLDER --encrypt"
)


@dataclass(frozen=True, slots=True)
class Restored:
    """The outcome of a restore. `moved_to` is the folder with the data folder's earlier contents, or empty if there
    were none.
    """

    data_dir: str
    moved_to: str
    config_copy: str
    warnings: tuple[str, ...]


async def restore(
    contents: Contents,
    config: Config,
    plugins: PluginSet,
    environ: Mapping[str, str],
    *,
    force: bool,
    may_decrypt: bool = False,
) -> Restored:
    """Restore a node into the configured data folder. Before anything is changed, raise RefusedError if the folder has
    a node and `force` is False, UnavailableError if that node runs, and UsageError if the backup has no valid identity.
    A node that was encrypted is refused a plain folder too, unless `may_decrypt` is set.
    """
    folder = config.node.data_dir
    assert folder is not None, "config.load fills it in"
    me = _identity_of(contents)
    _check_cluster(contents, config, environ)
    _check_storage(config, plugins)
    if may_decrypt:
        fscrypt.refuse_encrypted_target(folder)
    elif contents.about.has_encrypted_disk:
        fscrypt.refuse_plain_target(folder, _HOW_TO_ENCRYPT)
    with DataDir(folder):
        key_file = next((name for name in (KEY_FILE, SECRET_FILE) if (folder / name).exists()), "")
        if key_file and not force:
            raise RefusedError(
                f"there is already a node in {folder} ({key_file}). Nothing was changed. Choose another folder with --data; or use "
                "--force: then that node is moved aside within the folder"
            )
        is_only_prepared = _entries(folder) == [folder / NODE_FILE] and has_only_preset_capacity(folder)
        moved_to = _move_aside(folder) if _entries(folder) and not is_only_prepared else ""
        _write_files(folder, contents)
    with DataDir(folder) as data:
        if data.standing() is not Standing.JOINING:
            data.declare_standing(Standing.MEMBER)  # it may have met other machines since the backup was made
    async with open_offline_store(config, plugins, environ) as (_identity, storage):
        await storage.save_state(contents.state)
        if contents.names:  # else the first start upgrades a catalogue of format 1
            _restore_names(folder, me, config.node.name, contents)
    forget_replaced_node(folder, contents.about.node, environ)
    copy = str(folder / CONFIG_COPY) if contents.config else ""
    return Restored(str(folder), moved_to, copy, tuple(_changed_setting_warnings(contents, config)))


def _identity_of(contents: Contents) -> NodeId:
    """Return the node id of the backup's key. Raises UsageError if the key or secret is missing, or the manifest names
    another node.
    """
    key, secret = contents.files.get(KEY_FILE, b""), contents.files.get(SECRET_FILE, b"")
    if len(key) != SECRET_BYTES or len(secret) != SECRET_BYTES:
        raise UsageError("this backup contains no identity, so no node can be restored from it. Nothing was changed")
    me: NodeId = Ed25519PrivateKey.from_private_bytes(key).public_key().public_bytes_raw()
    if cid.peer_id(me) != contents.about.node:
        raise UsageError(f"this backup says that it is of {contents.about.node}, but its node key is of another node")
    return me


def _check_cluster(contents: Contents, config: Config, environ: Mapping[str, str]) -> None:
    """Raise ConfigError if this machine is configured with the secret of another cluster than the backup's."""
    code = find_join_code(config.node, environ)
    if code is not None and code.secret != contents.files[SECRET_FILE]:
        raise ConfigError(
            "the join code or secret that is configured here belongs to another pool than this backup. Nothing was "
            "changed. Take it out of the configuration (join_code, secret_file, the service's credential)"
        )


def _check_storage(config: Config, plugins: PluginSet) -> None:
    """Raise PluginError if a plugin that the node needs is missing, and ConfigError if the store's options are wrong."""
    offer = choose(plugins, config).one("storage")
    if offer.is_loaded:
        config.provider_options(offer.role, offer.provider.name, offer.provider.options)


def _entries(folder: Path) -> list[Path]:
    """List the folder's entries, except the lock, the reserve files, lost+found and the folders of earlier restores."""
    return [
        path for path in sorted(folder.iterdir())
        if path.name not in (LOCK_FILE, *BALLAST_FILES, "lost+found") and not path.name.startswith("before-restore-")
    ]  # fmt: skip


def _move_aside(folder: Path) -> str:
    """Move the data folder's entries into a new subfolder `before-restore-TIME`, and return that subfolder's path."""
    aside = folder / time.strftime("before-restore-%Y%m%d-%H%M%S")
    try:
        aside.mkdir(mode=0o700)
        for path in _entries(folder):
            path.rename(aside / path.name)
    except OSError as error:
        raise LocalError(
            f"cannot move the contents of {folder} to {aside}: {error.strerror}. Part of it may have been moved; nothing is lost"
        ) from error
    return str(aside)


def _write_files(folder: Path, contents: Contents) -> None:
    """Write the backup's files, the key last, so that an interrupted restore leaves no node that could start."""
    files = dict(contents.files)
    key = files.pop(KEY_FILE)
    if contents.config:
        files[CONFIG_COPY] = contents.config
    for name, data in (*files.items(), (KEY_FILE, key)):
        path = folder / name
        try:
            atomic_write(path, data)
        except OSError as error:
            raise LocalError(
                f"cannot write {path}: {error.strerror}. The backup is half restored; run restore again with --force"
            ) from error


def _restore_names(folder: Path, me: NodeId, machine: str, contents: Contents) -> None:
    """Merge the backup into a new namespace with a new writer id, because peers may know later changes of the old
    writer. The merge is dated no earlier than the backup, because this machine's clock may not be set yet.
    """
    with closing(NamespaceStore.in_folder(folder, me, machine, secrets.token_bytes(4))) as names:
        names.merge(contents.names, max(wall_ms(), contents.about.made_unix_ms))
        # These may have ended since the backup was made. Its date is used because this machine's may be far ahead.
        names.change(end_sign_ins, contents.about.made_unix_ms)
        names.change(end_reset_links, contents.about.made_unix_ms)


def _changed_setting_warnings(contents: Contents, config: Config) -> list[str]:
    """Return a warning for the node's name and for its group, if the configuration differs from the backup."""
    found, about = [], contents.about
    for key, before, now in (("name", about.name, config.node.name), ("group", about.group, config.node.group)):
        if before != now:
            found.append(f"the node's {key} was {before!r} and would now be {now!r}: set [node] {key} to keep it")
    return found
