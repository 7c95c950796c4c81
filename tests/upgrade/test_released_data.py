"""Data folders and backups that the releases really wrote open whole."""

import hashlib
import json
import os
import shutil
import signal
import sqlite3
import sys
from contextlib import closing
from functools import cache, partial
from pathlib import Path

import pytest
from pools.home_nodes import Home, add, whole
from pools.spawned_pool import http, write_tree
from releases import data_0_2, data_0_3, data_0_4, data_0_5, data_0_6
from releases.data import ALBUM, FILM, NEW_ALBUM, PASSWORD, unpack
from releases.installed import FORMAT_1, FORMAT_2, RELEASES, V0_2, V0_3, V0_4, V0_5, V0_6, V0_7, is_since
from waits import wait_for

from ralnode.api import LocalError
from ralnode.control.commands.registry import run
from ralnode_ui_web.accounts import Accounts

COPIES = {
    FORMAT_1: {"album": 3, "album (": 3, "film.mkv": 3, "notes.txt": 2, "notes (": 2, "paper.pdf": 2},
    FORMAT_2: {"album": 3, "film.mkv": 3, "notes.txt": 2, "pins": 2},
    V0_2: {"album": 3, "film.mkv": 3, "notes.txt": 2, "pins": 2, **data_0_2.COPIES},
}
COPIES[V0_3] = COPIES[V0_2] | data_0_3.COPIES
COPIES[V0_4] = COPIES[V0_3] | data_0_4.COPIES
COPIES[V0_5] = COPIES[V0_4] | data_0_5.COPIES
COPIES[V0_6] = COPIES[V0_5] | data_0_6.COPIES
COPIES[V0_7] = COPIES[V0_6]
NOT_STORED = {
    "page_url",
    "delay_seconds",
    "unreadable_count",
    "is_held",
    "warnings",
    "used_bytes",
    "trash_bytes",
    "reset_link_expires_unix_ms",
}
"""These keys of answers depend on the configuration, the blocks at hand, the wording, today's date, or how a quota is counted."""


def opened(machine):
    return Home(machine.folder, config=machine.config).node("data", "400 MB", **{"use.gateway": "pinning"})


def comparable(answer, recorded):
    """Return an answer without the keys that were added after the recorded one, and without those in `NOT_STORED`."""
    if isinstance(answer, dict) and isinstance(recorded, dict):
        return {key: comparable(answer[key], recorded[key]) for key in (answer.keys() & recorded.keys()) - NOT_STORED}
    if isinstance(answer, list) and isinstance(recorded, list) and len(answer) == len(recorded):
        return list(map(comparable, answer, recorded, strict=False))
    return answer


async def check_answers(ask, commands, answers):
    for (name, params), recorded in zip(commands, answers, strict=True):
        answer = json.loads(json.dumps(await ask(name, params)))
        if (name, params) == (
            "log",
            {"path": "docs/renamed.txt"},
        ):  # the release left out the version under its first name
            assert answer["versions"].pop()["path"] == "docs/old.txt"
        assert comparable(answer, recorded) == comparable(recorded, recorded), (name, params)


async def check_all_but_blocks(node, commit, secrets):
    status = node.status()
    found = [(entry.name.partition("from attic")[0], entry.copies) for entry in status.entries]
    assert sorted(found) == sorted(COPIES[commit].items())
    assert (status.me, node.settings.capacity_bytes) == (secrets["node"], 300_000_000)
    assert not node.engine.content_set.is_lost
    accounts = Accounts(node.data.path)
    accounts.load()
    assert await accounts.is_password("admin", PASSWORD)
    assert accounts.token(secrets["token"]).scopes == ("view",)
    if commit != FORMAT_1:
        assert node.program_keys.all()["restic"].secret == secrets["key"]
        assert [each.size_bytes for each in await node.api.tree.versions("notes.txt")] == [
            len(b"second"),
            len(b"first"),
        ]
        deleted = await node.api.command("log", {"path": "gone.txt"})
        assert 400_000 in [each["size_bytes"] for each in deleted["versions"]]
    if is_since(commit, V0_2):
        await check_answers(node.api.command, data_0_2.COMMANDS, secrets["answers"])
    if is_since(commit, V0_3):
        await check_answers(node.api.command, data_0_3.COMMANDS, secrets["answers_0_3"])
        assert await node.api.access.authenticate("teen", data_0_3.PASSWORDS["teen"])
    if is_since(commit, V0_4):
        await check_answers(partial(run, node), data_0_4.COMMANDS, secrets["answers_0_4"])


async def check_folder(machine, commit, secrets):
    async with opened(machine) as node:
        await check_all_but_blocks(node, commit, secrets)
        files = {"film.mkv": FILM, "notes.txt": b"second", secrets["cid"]: b"pinned"}
        files |= {f"album/{name}": content for name, content in NEW_ALBUM.items()}
        if commit == FORMAT_1:
            album, notes = (entry for entry in node.status().entries if "(from attic, " in entry.name)
            assert album.is_folder
            files |= {notes.name: b"first", **{f"{album.name}/{name}": content for name, content in ALBUM.items()}}
        else:
            await node.api.command("undelete", {"path": "gone.txt"})
            files["gone.txt"] = b"gone" * 100_000
        if is_since(commit, V0_2):
            files |= data_0_2.FILES
        if is_since(commit, V0_3):
            files |= data_0_3.FILES
        if is_since(commit, V0_4):
            files |= data_0_4.FILES
        if is_since(commit, V0_5):
            files |= data_0_5.FILES
        if is_since(commit, V0_6):
            files |= data_0_6.FILES
        assert {name: await whole(node, name) for name in files} == files
        assert not await node.storage.load_state(b"catalogue/record/")
    with closing(sqlite3.connect(machine.data / "pins.sqlite")) as pins:
        assert pins.execute("SELECT name, state FROM pins").fetchall() == [("paper.pdf", "pinned")]


@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASES)
async def test_a_released_data_folder_opens_whole_without_hashing_its_blocks(pool, commit, caplog):
    machine = pool.machine("attic", gateway="pinning", joins=False)
    await check_folder(machine, commit, unpack(commit, machine))
    assert "read again" not in caplog.text


def moments_of_a_start(machine):
    """Start a node, and yield while it is stopped before each commit and each sync, and once more when it has ended."""
    machine.program = (sys.executable, Path(__file__).with_name("halting_start.py"))
    process = machine.launch().process
    while os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT).si_code == os.CLD_STOPPED:
        yield
        process.send_signal(signal.SIGCONT)
    assert machine.wait() == 0, machine.read_log()
    yield


def digests(folder):
    """Return a digest of each file below a folder, and None for each folder, by path."""
    return {path: hashlib.sha256(path.read_bytes()).digest() if path.is_file() else None for path in folder.rglob("*")}


@pytest.mark.slow
@pytest.mark.release_cases("*[636bb0d]", "*[cbab1f56]", "*[6f10d071]", "*[0b3fcf2d]", "*[a16ea708]", "*[fbf226a7]")
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("commit", RELEASES)
async def test_an_upgrade_may_be_killed_before_any_commit(pool, commit, monkeypatch):
    """Each different state of the data folder that a kill could leave is copied, and the copy must open whole."""
    monkeypatch.setattr(hashlib, "scrypt", cache(hashlib.scrypt))  # all copies hold the same passwords
    upgrading = pool.machine("attic", gateway="pinning", joins=False)
    secrets = unpack(commit, upgrading)
    states, killed = [], []
    for _ in moments_of_a_start(upgrading):
        state = digests(upgrading.data)
        if state not in states:
            states.append(state)
            machine = pool.machine(f"m{len(states)}", gateway="pinning", joins=False)
            machine.silence_notifications()
            shutil.copytree(upgrading.data, machine.data)
            killed.append(machine)
    assert len(killed) > 3
    for machine in killed:
        await check_folder(machine, commit, secrets)


@pytest.mark.release_cases(*(f"*[*{commit}]" for commit in RELEASES[:-1]))
@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASES)
@pytest.mark.parametrize("arguments", [("backup.tar",), ("backup.sealed", "--passphrase-file", "passphrase")])
@pytest.mark.needs_plugin("backup")
async def test_a_released_backup_is_restored(pool, commit, arguments):
    machine = pool.machine("attic", gateway="pinning", joins=False)
    secrets = unpack(commit, machine)
    machine.data.rename(machine.folder / "dead")
    machine.run("restore", *arguments)
    async with opened(machine) as node:
        await check_all_but_blocks(node, commit, secrets)


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [
        ("rebuild-index",),
        pytest.param(("backup", "--data", "data", "-o", "new.tar"), marks=pytest.mark.needs_plugin("backup")),
    ],
)
async def test_an_offline_command_may_come_before_the_first_start(pool, arguments):
    machine = pool.machine("attic", gateway="pinning", joins=False)
    secrets = unpack(FORMAT_1, machine)
    machine.run(*arguments)
    await check_folder(machine, FORMAT_1, secrets)


@pytest.mark.release_cases(*(f"*[*{commit}]" for commit in RELEASES[:-1]))
@pytest.mark.needs_plugin("import")
@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASES)
def test_a_released_pin_takes_its_file_along_when_it_is_removed(pool, commit):
    machine = pool.machine("attic", gateway="pinning", joins=False)
    secrets = unpack(commit, machine)
    pins = f"{machine.start().gateway_url}/pins"
    (pin,) = http(pins, secrets["pinning"])["results"]
    http(f"{pins}/{pin['requestid']}", secrets["pinning"], "DELETE")
    assert not any(each["file_count"] for each in machine.entries() if each["name"] in ("pins", "paper.pdf"))
    http(pins, secrets["pinning"], "POST", {"cid": secrets["cid"]})
    wait_for(lambda: http(pins, secrets["pinning"])["count"] == 1)


@pytest.mark.release(reason="it repeats with real nodes or commands what shorter tests check in CI")
@pytest.mark.slow
def test_a_nightly_add_goes_on_after_format_1_and_replaces_nothing_of_unknown_origin(pool):
    machine = pool.machine("attic", gateway="pinning", joins=False)
    unpack(FORMAT_1, machine)
    before = machine.start().names()
    machine.add("album", NEW_ALBUM)
    machine.add("album", {"b.jpg": b"b"})
    machine.add("notes.txt", b"third")
    machine.add("notes.txt", b"fourth")
    assert machine.names() == sorted([*before, "notes (before upgrade).txt"])
    assert machine.read("notes (before upgrade).txt") == b"second"
    assert machine.read("album") == {**NEW_ALBUM, "b.jpg": b"b"}
    older = next(name for name in before if name.startswith("album ("))
    machine.run("rm", f"{older}/empty", "--yes")
    assert next(each["copies"] for each in machine.entries() if each["name"] == older) == 3


@pytest.mark.parametrize(
    ("file", "statement"),
    [
        ("node.json", ""),
        ("names.db", "PRAGMA user_version = 99"),
        ("index.db", "UPDATE meta SET value = 99 WHERE name = 'schema'"),
    ],
)
async def test_data_of_a_newer_release_is_refused_untouched(pool, file, statement):
    machine = pool.machine("attic", gateway="pinning", joins=False)
    unpack(FORMAT_2, machine)
    if statement:
        with closing(sqlite3.connect(machine.data / file, isolation_level=None)) as db:
            db.execute(statement)
    else:
        (machine.data / file).write_text(json.dumps({"format": 99}))

    def contents():
        files = (each for each in machine.data.rglob("*") if each.is_file() and not each.name.endswith("-shm"))
        startup = ("lock", "boot.json", "reserve") if file == "index.db" else ()  # only its plugin knows that file
        return {each: each.read_bytes() for each in files if each.name not in startup}

    before = contents()
    with pytest.raises(LocalError, match=r"newer ralnode.*Nothing was changed"):
        async with opened(machine):
            pass
    assert contents() == before


@pytest.mark.slow
async def test_the_file_of_a_damaged_record_keeps_its_blocks_and_is_named_by_cid(pool, caplog):
    machine = pool.machine("attic", gateway="pinning", joins=False)
    root = unpack(FORMAT_1, machine)["cid"]
    with closing(sqlite3.connect(machine.data / "index.db", isolation_level=None)) as db:
        for name, document in db.execute("SELECT * FROM state").fetchall():
            db.execute("REPLACE INTO state VALUES(?, ?)", (name, document.replace(b"paper.pdf", b"paper.pdg")))
    for _start in range(2):
        async with opened(machine) as node:
            assert node.engine.content_set.is_lost, "else blocks of no file are given up"
            assert await whole(node, root) == b"pinned"
    assert f"ralnode get {root}" in caplog.text


@pytest.mark.slow
async def test_an_upgraded_folder_that_was_browsed_is_not_doubled_by_adding_it_again(pool):
    machine = pool.machine("attic", gateway="pinning", joins=False)
    unpack(FORMAT_1, machine)
    async with opened(machine) as node:
        before = set(node.engine.content_set.entries)
        await node.api.tree.list("album")
        await add(node, write_tree(machine.folder / "album", NEW_ALBUM))
        assert set(node.engine.content_set.entries) == before
