"""A change of the pool's secret waits for its disk in a thread, and is finished once it has begun."""

import asyncio
import os
import threading
from types import SimpleNamespace

import pytest
from waits import until

from ralnode.api import Address
from ralnode.identity import rotation
from ralnode.identity.data_dir import DataDir
from ralnode.identity.identity import SECRET_FILE, next_secret, open_identity
from ralnode.identity.secret_file import read_secret


@pytest.fixture
def node(tmp_path, monkeypatch):
    """A rotation whose syncs wait for `disk_answers`, and fail on the event loop."""
    node = SimpleNamespace(is_syncing=False, disk_answers=threading.Event(), reopened=asyncio.Event())

    def sync(_descriptor):
        assert threading.current_thread() is not threading.main_thread(), "the event loop waits for the disk"
        node.is_syncing = True
        node.disk_answers.wait()

    peer = SimpleNamespace(id=b"peer", addresses=[Address("peer.invalid", 1)])
    engine = SimpleNamespace(me=SimpleNamespace(id=b"me"), nodes=lambda: [peer])
    identity = open_identity(tmp_path, b"o" * 32)
    with DataDir(tmp_path) as data, monkeypatch.context() as patch:
        patch.setattr(os, "fsync", sync)
        patch.setattr(rotation, "STOP_DELAY_SECONDS", 0)
        node.rotation = rotation.Rotation(identity, data, engine, node.reopened.set)
        yield node
        node.disk_answers.set()


async def test_the_event_loop_does_not_wait_for_a_secret_to_be_written(node, tmp_path):
    node.disk_answers.set()
    secret = await node.rotation.begin([], None)
    await node.rotation.keep(b"n" * 32)
    assert (read_secret(tmp_path / SECRET_FILE, 32), next_secret(tmp_path)) == (secret, b"n" * 32)


async def test_a_change_whose_caller_has_gone_is_finished_before_another_secret_is_kept(node, tmp_path):
    beginning = asyncio.create_task(node.rotation.begin([], None))
    await until(lambda: node.is_syncing or beginning.done())
    assert beginning.cancel()
    keeping = asyncio.create_task(node.rotation.keep(b"n" * 32))
    node.disk_answers.set()
    await keeping
    await until(node.reopened.is_set)
    assert read_secret(tmp_path / SECRET_FILE, 32) not in (None, b"n" * 32)
    assert next_secret(tmp_path) == b"n" * 32
