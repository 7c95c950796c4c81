"""The write path of a machine without peers, trash or settings, over any store: for tests of the block producers."""

from types import SimpleNamespace

from ralnode.api import NodeInfo
from ralnode.blocks.gc_guard import GcGuard
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.files.write.destination import Destination
from ralnode.files.write.write_path import WritePath


class NoTrash:
    async def reclaimable_bytes(self, _path="", _shortage=None, enough_bytes=0):
        return 0

    async def reclaimable_content(self, _path, _is_enough=None):
        return {}


class NoSettings:
    async def resolve(self, target):
        return Destination(target.path)


class NoPeers:
    """Stands in for the `Pusher` of a node whose transport makes no calls."""

    engine = SimpleNamespace(me=SimpleNamespace(laptop=None))
    targets = SimpleNamespace(has_groups=False, grouped_bytes_max=0, storing_peers=list)

    recipients = None
    wait_seconds = 0

    def emit(self, _event):
        pass

    def awaited_machine_count(self, _copies, *, is_sync=False):
        return 0

    def counts_own_copy(self):
        return False

    def ready_peers(self):
        return []

    async def has_peers(self):
        return False

    async def push_names_to_second_machine(self):
        pass

    push_deferred = push_removals = push_names_to_second_machine

    def note_deferred(self):
        pass

    async def push_names_to_all(self):
        return False


def lone_writes(storage, index, names=None):
    """Return a write path. Without `names` it cannot commit."""
    engine = SimpleNamespace(
        version_vector=dict,
        active_plan=None,
        table=BlockTable(),
        content_set=ContentSet(),
        is_listed=lambda: False,
        left_out=lambda _now: [],
        nodes=list,
        is_seeking_orphans=False,
        is_freeing=False,
        unrestricted_offer_bytes=lambda usage: usage.room_bytes,
        me=NodeInfo(bytes(32), "lone", 0),
        is_away=lambda: False,
        locked_names=set,
    )
    return WritePath(
        storage=storage, index=index, engine=engine, namespace_db=names, finder=None, guard=GcGuard(), trash=NoTrash(),
        destinations=NoSettings(), log_event=print, pusher=NoPeers(),
    )  # fmt: skip
