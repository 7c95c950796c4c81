"""Answered small writes outlive the machine that took them. Three node processes stand for three hosts."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from pools.entrances import Entrances
from pools.spawned_pool import Pool

FILE_COUNT, FILE_BYTES, CLIENT_COUNT = 200, 4096, 4
PATIENT = 'second_copy_wait = "30s"'
"""On an overloaded machine the default wait may expire, and the write is then rightly answered from one machine."""


def start_three(pool, setting):
    for name in ("writer", "reader", "third"):
        machine = pool.machine(name)
        text = machine.config.read_text().replace("[node]", f"[node]\n{setting}")
        machine.configure(text.replace("gateway = []", f'gateway = ["s3"]\n[gateway.s3]\nport = {machine.s3_port}'))
        machine.start()
    return pool.members


@pytest.mark.parametrize(
    "setting", [pytest.param(PATIENT, id="patient"), pytest.param("", id="default", marks=pytest.mark.release)]
)
def test_every_answered_put_is_read_through_another_node_after_the_writer_is_killed(setting):
    files = {f"file{number}": os.urandom(FILE_BYTES) for number in range(FILE_COUNT)}
    with Pool() as pool, ThreadPoolExecutor(CLIENT_COUNT) as clients:
        writer, reader, third = start_three(pool, setting)
        s3 = Entrances(writer.client, {"s3": writer.s3_port}, writer.folder)
        s3.write("s3", "bucket/first", b"first")
        pool.settle(1)

        list(clients.map(lambda name: s3.ask_s3("PUT", f"/bucket/{name}", files[name]), files))
        writer.kill()

        def survivors_agree():
            return reader.ask("cid", path="bucket")["cid"] == third.ask("cid", path="bucket")["cid"]

        reader.wait_for(survivors_agree, what="the survivors to exchange their names", pause_seconds=0.3)
        found = reader.read("bucket")
        equal_count = sum(found.get(name) == content for name, content in files.items())
        assert equal_count == FILE_COUNT
