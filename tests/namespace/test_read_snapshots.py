"""A query sees one state of the table, however many statements it runs. `df` subtracts the results of two."""

import asyncio
import threading

from pools.home_nodes import Home
from waits import until, watching

from ralnode.namespace.model.rows import Content, Kind


async def test_a_change_in_the_middle_of_a_query_is_not_seen(tmp_path):
    async with Home(tmp_path).node("data", "400 MB") as node:
        names, has_begun, has_changed = node.namespace, threading.Event(), threading.Event()
        dot = await names.change(lambda batch: batch.put("clips", Content(Kind.FOLDER)))

        def query(txn):
            before = txn.table.shown_at("clips")
            has_begun.set()
            has_changed.wait()
            return before, txn.table.by_id(dot)

        reading = asyncio.create_task(names.read(query))
        try:
            with watching(reading):
                await until(has_begun.is_set, pause_seconds=0.001)
            await names.change(lambda batch: batch.delete("clips"))
        finally:
            has_changed.set()
        before, after = await reading
        assert before == after
        assert not await names.read(lambda txn: txn.table.exists("clips"))
