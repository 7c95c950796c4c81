"""Kills a writer or its peers between the steps of a push. A hanging table of names holds the write at a step.

While the writer's table hangs, no peer can know the file. Blocks that reach a peer meanwhile were therefore pushed.
"""

import os
import threading
from itertools import product

from samples.memory_dags import file_of
from waits import wait_for

from chaos.ledger import ABSENT, Change, digest_of
from chaos.shim import HANG, Scope
from chaos.workload import SYNC_FOLDER
from ralnode.dag.profile import V1_2025

WRITES = (("docs", 5_000), (SYNC_FOLDER, 5_000), (SYNC_FOLDER, 2_200_000))
CASES = tuple(product(WRITES, ("commit", "merge"), ("writer", "peer")))


def interrupt(case, workload, trial, writer, _dice):
    """Act as a fault: begin a write, and kill one side before the writer's commit or before the peers' merge."""
    (folder, size_bytes), step, side = case
    peers, content = [node for node in trial.nodes if node is not writer], os.urandom(size_bytes)
    held, keys = [writer] if step == "commit" else peers, set(file_of(content, V1_2025).blocks)
    for node in held:
        node.shim.fail(HANG, Scope.FILE, "write", "names.db-wal", 1)
    change = Change(f"{folder}/pushed{trial.fault_count}", ABSENT, digest_of(content), writer.name, "page")
    threading.Thread(target=workload.request, args=(writer, change, content, False), daemon=True).start()
    wait_for(lambda: keys <= set().union(*(node.disk.copies() for node in peers)), 20, "the blocks to be pushed")
    wait_for(lambda: any(node.shim.has_struck for node in held), 20, f"the {step} to begin")
    trial.auditor.counts["pushes interrupted"] += 1
    victim = writer if side == "writer" else next(node for node in peers if keys & node.disk.copies())
    victim.kill()
    for node in held:
        node.shim.lift()
    yield f"{victim.name}, before the {step} of {change}"
    victim.launch()
    yield
    while not trial.auditor.statuses[victim.name]:
        yield
