"""The pool remembers each machine's jobs. tests/support/services/drive_lab.py types the printed commands."""

import asyncio
import shlex
from contextlib import AsyncExitStack
from functools import partial
from unittest.mock import Mock

import pytest
from pools.home_nodes import Home, know_each_other
from pools.status_words import words_of
from waits import until

from ralnode.access.smb_passwords import KEYS_OWNER
from ralnode.api import Liveness, RefusedError
from ralnode.control.commands.registry import run
from ralnode.internal import jobs
from ralnode.internal.jobs import Job, describe_steps, watch_job
from ralnode.internal.system.mount_units import parse_unit
from ralnode.protocol.jsonable import from_jsonable
from ralnode_jobs import extension

WATCH = watch_job(
    "/home/anna/My $(Pictures)", "", ["*.tmp"], has_hidden=False, has_private_keys=False, has_other_users=True
)
SHARE = Job(jobs.SMB_SHARE, "before", ("--user=anna",), "photos")


def test_a_command_stays_one_command_whatever_a_member_has_recorded():
    (step,) = describe_steps([WATCH])
    assert shlex.split(step.partition(": ")[2])[3:] == [
        WATCH.subject,
        "--to=/",
        "--exclude=*.tmp",
        "--no-hidden",
        "--other-users",
    ]
    assert describe_steps([Job(jobs.MOUNT, "/mnt/a", name="ssh; reboot")])[0].endswith(" ralnode-ssh__reboot.service")
    for job in (Job(jobs.MOUNT, "/mnt/a", ("--config=/tmp/x",)), Job("; reboot")):
        assert "no command" in describe_steps([job])[0]


def test_a_mount_is_repeated_with_its_options_but_for_the_new_machines_node():
    command = "/usr/bin/ralnode mount /mnt/a b --folder My films --read-only --socket /run/x.sock"
    text = f"Id=films.service\nType=notify\nUnitFileState=enabled\nActiveState=active\nNotifyAccess=all\nExecStart={{ argv[]={command} ; ignore_errors=no }}"
    assert parse_unit(text).options == ("--folder=My films", "--read-only")


@pytest.mark.slow
async def test_a_job_that_is_too_long_to_record_says_so(tmp_path):
    long_jobs = [Job(jobs.WATCH, "/photos", ("--exclude=" + "x" * 3000,)), Job(jobs.WATCH, "/" + "x" * 3000)]
    async with Home(tmp_path).node("nas") as node:
        await node.namespace.change(partial(jobs.write_jobs, node=b"other", jobs=long_jobs))
        steps = describe_steps(await node.namespace.read(partial(jobs.read_jobs_to_repeat, node=b"other")))
    assert [step.rpartition(" ")[2] for step in steps if "too long to record" in step] == ["/photos", "FOLDER"]


@pytest.mark.slow
@pytest.mark.needs_plugin("smb")
async def test_the_jobs_of_a_dead_machine_are_named_until_a_successor_of_its_name_has_them(tmp_path, monkeypatch):
    monkeypatch.setattr(extension, "POLL_SECONDS", 0.1)
    read_settings = jobs.read_settings
    pretended = {jobs.ADDRESS_OWNER: {"name": "ralnode.local", "ip": "192.168.1.250"}}
    monkeypatch.setattr(jobs, "read_settings", lambda txn, owner: pretended.get(owner) or read_settings(txn, owner))
    home = Home(tmp_path)

    def give_jobs(node, *own):
        monkeypatch.setattr(node.extensions.loaded["watch"], "jobs", lambda: own)

    async with home.node("attic") as attic, AsyncExitStack() as successors:
        async with home.node("nas") as nas:
            await until(lambda: know_each_other(attic, nas))
            share = {"name": "photos", "first_folder": "before", "folder": "renamed"}
            await run(nas, "smb_shares", {"shares": [share]})
            give_jobs(nas, WATCH, SHARE, Job(jobs.SMB_USERS), Job(jobs.LEASE))
            await until(lambda: attic.namespace.read(lambda txn: jobs.read_jobs(txn).get(nas.identity.id.hex())))
            assert "down" not in words_of(attic.status())
        down = "nas is offline, so SMB for the pool's users, an SMB share and a watched folder are down there."
        await until(lambda: down in words_of(attic.status()))
        assert not any(each.problems for each in attic.status().nodes)

        successor = await successors.enter_async_context(home.node("new", **{"node.name": "nas"}))
        await until(lambda: successor.engine.node(nas.identity.id) and attic.identity.id in successor.engine.live())
        await until(lambda: successor.engine.liveness(nas.identity.id) is Liveness.DEAD)
        replaced = await run(successor, "replace", {"node": "nas"})
        await until(lambda: successor.engine.me.replaces == nas.identity.id)
        assert [step.partition(": ")[2] for step in replaced["steps"]][:3] == [
            "sudo ralnode address set ralnode --ip=192.168.1.250",
            "sudo ralnode smb add renamed --name=photos --user=anna",
            "sudo ralnode smb enable",
        ]
        give_jobs(successor, WATCH, Job(jobs.SMB_USERS, options=("--encrypt",)), Job(jobs.LEASE))
        await until(lambda: "nas is offline, so" in (words := words_of(attic.status())) and "watched" not in words)
        offer = from_jsonable(jobs.JobOffer, await run(successor, "jobs.offer", {"node": replaced["old_id"]}))
        assert [jobs.command_for_root(job) for job in (*offer.standby, *offer.inherited)] == [
            "ralnode address set ralnode --ip=192.168.1.250",
            "ralnode smb enable --encrypt",
            "ralnode smb add renamed --name=photos --user=anna",
        ]
        give_jobs(successor, WATCH, Job(jobs.SMB_USERS), Job(jobs.LEASE))
        await until(lambda: "nas is offline, so an SMB share is down there." in words_of(attic.status()))

        assert (await run(attic, "forget", {"node": "nas"}))["steps"] == replaced["steps"][1:2]
        assert nas.identity.id.hex() not in await attic.namespace.read(jobs.read_jobs)
        with pytest.raises(RefusedError, match="cannot replace itself"):
            await run(attic, "replace", {"node": "attic"})


@pytest.mark.slow
async def test_a_standby_is_offered_smb_that_a_peer_has_only_just_enabled(tmp_path, monkeypatch):
    monkeypatch.setattr(extension, "POLL_SECONDS", 0.1)
    monkeypatch.setattr(jobs, "has_unrecorded_server", look := Mock(wraps=jobs.has_unrecorded_server))
    home, job = Home(tmp_path), Job(jobs.SMB_USERS, options=("--encrypt",))
    async with home.node("attic") as attic, home.node("nas") as nas:
        await until(lambda: know_each_other(attic, nas))
        await nas.api.change_pool_settings(KEYS_OWNER, {nas.identity.id.hex(): "a key"})
        offer = asyncio.create_task(run(attic, "jobs.offer", {}))
        await until(lambda: look.call_count > 1 or offer.done())
        monkeypatch.setattr(nas.extensions.loaded["watch"], "jobs", lambda: [job])
        assert from_jsonable(jobs.JobOffer, await offer).standby == (job,)
