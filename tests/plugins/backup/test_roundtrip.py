"""From one data folder to another, with the real store: what is restored, what is refused, what is warned of."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from ralnode.api import ConfigError, LocalError, PluginError, RefusedError, UnavailableError, UsageError
from ralnode.core.config.effective import Config, load
from ralnode.core.plugins.finder import Where
from ralnode.core.plugins.host import PluginSet
from ralnode.core.plugins.host import load as load_plugins
from ralnode.dag import cid
from ralnode.identity.data_dir import DataDir
from ralnode.identity.data_dir_record import DataDirRecord
from ralnode.identity.identity import KEY_FILE, open_identity
from ralnode.identity.join_code import JoinCode
from ralnode.internal.offline_store import open_offline_store
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.model.table import FILE
from ralnode.namespace.store import NamespaceStore
from ralnode.node.joining.saved_secret import save_code
from ralnode_backup.archive import Contents, pack, unpack
from ralnode_backup.collector import collect_offline
from ralnode_backup.restore import CONFIG_COPY, restore

pytestmark = pytest.mark.slow

NOW_MS = 1_700_000_000_000


@pytest.fixture(scope="module")
def plugins() -> PluginSet:
    return load_plugins(Where({"RALNODE_PLUGINS": "storage_sqlite,transport_http,gossip_swim,planner_rendezvous"}))


def config(folder: Path, path: Path | None = None, **node: str) -> Config:
    flags: Mapping[str, str] = {"data_dir": str(folder), "capacity": "50 MB", **node}
    return load({}, {f"node.{key}": value for key, value in flags.items()}, path, hostname="attic", is_root=False)


@pytest.fixture
async def backup(tmp_path: Path, plugins: PluginSet) -> Contents:
    """Of a node called attic, with a configuration file, a page's file and a state document."""
    folder, file = tmp_path / "old", tmp_path / "ralnode.toml"
    folder.mkdir()
    file.write_text('[node]\nzone = "cellar"\n')
    open_identity(folder)
    (folder / "page.json").write_text('{"password": "hashed"}')
    (folder / "index.db-wal.json.new").write_text("not a document")
    (folder / "elsewhere.json").symlink_to("/etc/passwd")
    async with open_offline_store(config(folder, file), plugins, {}) as (identity, storage):
        await storage.save_state({b"catalogue/x": b"1", b"ingest/x": b"1"})
    names = NamespaceStore.in_folder(folder, identity.id, "attic", bytes(4))
    names.change(lambda writing: writing.put("film", Content(Kind.FILE, cid.make(cid.RAW, b"film"), 5)), NOW_MS)
    names.close()
    return unpack(pack(await collect_offline(config(folder, file), plugins, {})))


async def test_everything_that_makes_the_node_comes_back(backup: Contents, plugins: PluginSet, tmp_path: Path) -> None:
    assert set(backup.files) == {"boot.json", "cluster.secret", "identity.key", "node.json", "page.json"}
    assert set(backup.state) == {b"catalogue/x"}, "an interrupted add is not part of it"
    done = await restore(backup, config(tmp_path / "new"), plugins, {}, force=False)
    new = tmp_path / "new"
    for name, data in backup.files.items():
        assert name in ("boot.json", "node.json") or (new / name).read_bytes() == data
        assert (new / name).stat().st_mode & 0o777 == 0o600 or name == "node.json"
    assert Path(done.config_copy).read_text() == (tmp_path / "ralnode.toml").read_text()
    assert (done.moved_to, done.warnings) == ("", ())
    assert cid.peer_id(open_identity(new).id) == backup.about.node
    async with open_offline_store(config(new), plugins, {}) as (_identity, storage):
        saved = await storage.load_state(b"catalogue/")
    assert saved == {b"catalogue/x": b"1"}
    again = await collect_offline(config(new), plugins, {})
    assert (again.about.node, again.about.file_count) == (backup.about.node, 1)


async def test_a_backup_of_a_stopped_node_makes_no_table_and_hides_no_damage(
    backup: Contents, plugins: PluginSet, tmp_path: Path
) -> None:
    table = tmp_path / "old" / FILE
    table.write_bytes(b"no table" * 1000)
    with pytest.raises(LocalError, match="cannot open the table of names"):
        await collect_offline(config(tmp_path / "old"), plugins, {})
    table.unlink()
    assert (await collect_offline(config(tmp_path / "old"), plugins, {})).about.file_count == 0
    assert not table.exists(), "else the node would take it for its own, and not for lost"


async def test_a_node_is_never_overwritten_and_with_force_moved_aside(
    backup: Contents, plugins: PluginSet, tmp_path: Path
) -> None:
    other = tmp_path / "other"
    other.mkdir()
    before = open_identity(other).id
    with pytest.raises(RefusedError, match="there is already a node in"):
        await restore(backup, config(other), plugins, {}, force=False)
    assert open_identity(other).id == before
    done = await restore(backup, config(other), plugins, {}, force=True)
    assert open_identity(Path(done.moved_to)).id == before
    assert cid.peer_id(open_identity(other).id) == backup.about.node
    assert (other / CONFIG_COPY).exists()


async def test_a_restored_node_may_start_where_the_service_had_another(backup, plugins, tmp_path):
    folder, environ = tmp_path / "other", {"STATE_DIRECTORY": str(tmp_path / "state")}
    record = DataDirRecord.of(folder, environ)
    record.save(open_identity(folder).id, is_service=True)
    assert record.files()
    await restore(backup, config(folder), plugins, environ, force=True)
    record.check()


async def test_a_node_from_the_backup_of_a_lone_founder_may_join_again(backup, plugins, tmp_path):
    backup = replace(backup, files={**backup.files, "node.json": b'{"standing": "founder"}'})
    await restore(backup, config(tmp_path / "new"), plugins, {}, force=False)
    save_code(tmp_path / "new", JoinCode(bytes(32)), again=True)
    assert open_identity(tmp_path / "new").cluster_secret == bytes(32)


async def test_a_living_node_keeps_its_folder(backup: Contents, plugins: PluginSet, tmp_path: Path) -> None:
    with DataDir(tmp_path / "living"), pytest.raises(UnavailableError, match="another ralnode"):
        await restore(backup, config(tmp_path / "living"), plugins, {}, force=True)
    with DataDir(tmp_path / "old"), pytest.raises(UnavailableError):
        await collect_offline(config(tmp_path / "old"), plugins, {})


async def test_a_backup_without_an_identity_or_with_another_s_makes_no_node(
    backup: Contents, plugins: PluginSet, tmp_path: Path
) -> None:
    without = replace(backup, files={name: data for name, data in backup.files.items() if name != KEY_FILE})
    foreign = replace(backup, files={**backup.files, KEY_FILE: bytes(32)})
    for contents, words in ((without, "no identity"), (foreign, "its node key is of another node")):
        with pytest.raises(UsageError, match=words):
            await restore(contents, config(tmp_path / "new"), plugins, {}, force=True)
    assert not (tmp_path / "new").exists()


async def test_a_secret_that_is_configured_for_another_cluster_is_refused_before_anything_is_done(
    backup: Contents, plugins: PluginSet, tmp_path: Path
) -> None:
    code = JoinCode(bytes(32), ()).encode()
    with pytest.raises(ConfigError, match="another pool"):
        await restore(backup, config(tmp_path / "new", join_code=code), plugins, {}, force=True)
    assert not (tmp_path / "new").exists()


async def test_what_will_surprise_is_warned_of(backup: Contents, plugins: PluginSet, tmp_path: Path) -> None:
    there = config(tmp_path / "new", name="shed", group="office")
    text = "\n".join((await restore(backup, there, plugins, {}, force=False)).warnings)
    for words in (
        "name was 'attic' and would now be 'shed'",
        "group was 'ralnode'",
    ):
        assert words in text


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may give files away")
async def test_what_root_restores_belongs_to_whom_the_folder_belongs(
    backup: Contents, plugins: PluginSet, tmp_path: Path
) -> None:
    folder = tmp_path / "service"
    folder.mkdir()
    os.chown(folder, 65534, 65534)
    await restore(backup, config(folder), plugins, {}, force=False)
    assert {path.stat().st_uid for path in folder.rglob("*")} == {65534}


async def test_a_restore_without_a_storage_plugin_changes_nothing(backup: Contents, tmp_path: Path) -> None:
    with pytest.raises(PluginError):
        await restore(backup, config(tmp_path / "new"), load_plugins(Where({"RALNODE_PLUGINS": ""})), {}, force=False)
    assert not (tmp_path / "new").exists()


async def test_a_restore_with_a_wrong_storage_option_changes_nothing(
    backup: Contents, plugins: PluginSet, tmp_path: Path
) -> None:
    (tmp_path / "wrong.toml").write_text("[storage.sqlite]\nno_such_option = 1\n")
    with pytest.raises(ConfigError):
        await restore(backup, config(tmp_path / "new", tmp_path / "wrong.toml"), plugins, {}, force=False)
    assert not (tmp_path / "new").exists()
