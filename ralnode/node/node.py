"""`Node`: the parts of a running node, opened in order and closed in reverse, and what it can be told to do.

Storage, transport and the core loop are essential: when one fails, the node ends with its error. Discovery, gateways and
pages are started again by themselves. A failure before READY ends the start with its exit code. Programs and people never
meet this class: they come through api.py and the commands.
"""

from __future__ import annotations

import asyncio
import random
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar, cast

from ralnode.api import (
    READERS_SENTENCES,
    Address,
    BlockKey,
    ClusterStatus,
    ConfigError,
    Context,
    Discovery,
    EventLine,
    Gateway,
    GatewayStatus,
    GaugingGossip,
    Gossip,
    Health,
    Hint,
    ListsHeld,
    LocalError,
    Metric,
    NodeApi,
    NodeId,
    NodeInfo,
    PeerService,
    Planner,
    Readers,
    RefusedError,
    Settings,
    Storage,
    Transport,
    Ui,
)
from ralnode.api.quantities import format_size
from ralnode.api.roles.storage import RecoveringStorage
from ralnode.api.roles.transport import CopyingTransport
from ralnode.blocks.bandwidth import BandwidthLimit
from ralnode.blocks.capacity import fitting, room_bytes
from ralnode.blocks.dag_index import DagIndex
from ralnode.blocks.fetch import Fetches
from ralnode.blocks.finder import BlockFinder
from ralnode.blocks.gc_guard import GcGuard
from ralnode.blocks.guarded_transport import GuardedTransport
from ralnode.blocks.inventory import Inventory, LostBlocks
from ralnode.blocks.list_cache import ListCache
from ralnode.blocks.recoveries import Recoveries, missed_blocks
from ralnode.blocks.scrub import VerifyJob
from ralnode.compat.format1.readd import make_way
from ralnode.compat.format1.upgrade import Format1Upgrade
from ralnode.compat.node.memo import Memo
from ralnode.core import limits
from ralnode.core.clock import clock
from ralnode.core.config.addresses import addresses_of, gateways_of, reachable_port
from ralnode.core.config.derived import engine_options, info_of, settings_of
from ralnode.core.config.effective import Config
from ralnode.core.loop.core_loop import CoreLoop
from ralnode.core.loop.inbox import Inbox
from ralnode.core.loop.peer_exchange import Exchanges
from ralnode.core.loop.planner_thread import Planning
from ralnode.core.loop.state_saver import Saver
from ralnode.core.loop.tasks import Tasks
from ralnode.core.loop.udp import UdpEndpoint
from ralnode.core.loop.usage import UsageWatch
from ralnode.core.plugins.construction import Named, build_one, check_certificate, check_options, role_name
from ralnode.core.plugins.host import Offer, PluginSet
from ralnode.core.plugins.roles import MISSING_ROLE_EFFECT
from ralnode.core.plugins.selection import Chosen, check_tables, choose
from ralnode.core.process.logs import logger
from ralnode.core.process.memory import HeapTrimmer
from ralnode.core.process.sd_notify import Notifier, StoreProbe
from ralnode.core.supervision.background import BackgroundService
from ralnode.core.supervision.services import OptionalServices
from ralnode.core.supervision.supervisor import bounded, guarded_start, run_essential
from ralnode.engine.cluster.fault_boundary import PeerFaultBoundary
from ralnode.engine.cluster.features import PATH_POLICY
from ralnode.engine.encoding.fields import INT_MAX
from ralnode.engine.engine import Engine
from ralnode.engine.events import (
    Effect,
    Event,
    FeatureActivated,
    Loaded,
    NamesChanged,
    NodeChanged,
    NodeForgotten,
    PeerHinted,
    ReadersChosen,
    Stopping,
    TimeConfirmed,
)
from ralnode.files.ingest.file_index import FileIndex
from ralnode.files.ingest.ingest import Ingest
from ralnode.files.ingest.model import Added
from ralnode.files.ingest.previous_adds import PreviousAdds
from ralnode.files.ingest.publish import publish
from ralnode.files.ingest.resume import forget_old
from ralnode.files.ingest.staging import Staging
from ralnode.files.tree.access import NamespaceAccess
from ralnode.files.tree.browser import Browser
from ralnode.files.tree.contents import ContentWriter
from ralnode.files.tree.keys import ProgramKeys
from ralnode.files.tree.node_tree import NodeTree
from ralnode.files.tree.policies import PathPolicies
from ralnode.files.tree.trash import Trash
from ralnode.files.write.destination import Destinations
from ralnode.files.write.transaction import WritePath
from ralnode.identity.data_dir import NODE_FILE, DataDir
from ralnode.identity.data_dir_record import DataDirRecord
from ralnode.identity.identity import NodeIdentity, open_identity
from ralnode.identity.join_source import find_join_code
from ralnode.identity.last_start import check_data_dir, record_start
from ralnode.identity.rotation import Rotation
from ralnode.namespace.integrity.salvage import open_table
from ralnode.namespace.model.content_refs import START
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.service.change_feed import PART_CONTENTS_MAX
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.service.folder_dags import FolderDags
from ralnode.namespace.service.integrity_guard import IntegrityGuard
from ralnode.namespace.service.peer_sync import NamespaceSync
from ralnode.namespace.store import NamespaceStore
from ralnode.namespace.write.add_rules import AddOutcome
from ralnode.namespace.write.batch import WriteRules
from ralnode.node.effects import LEVELS, Dispatcher
from ralnode.node.extensions import Extensions
from ralnode.node.metrics import cluster, process
from ralnode.node.metrics.meters import Meters
from ralnode.node.metrics.rates import Rates
from ralnode.node.metrics.table import sample
from ralnode.node.problems import ProblemReporter

T = TypeVar("T")


class Node:
    """`run` once. `request_stop` may be called on the event loop at any time, also while the node starts. Everything else
    is for the event loop, once `is_open`."""

    # What it is made from, from its start to its end.
    chosen: Chosen
    data: DataDir
    identity: NodeIdentity
    settings: Settings

    # The plugins' parts.
    storage: Storage
    """Measured: `store` is the plugin's own object."""
    store: Storage
    transport: Transport
    """With the border around whatever peers answer."""
    gossip: Gossip
    planner: Planner
    discoveries: Sequence[Named[Discovery]]
    gateways: Sequence[Named[Gateway]]
    pages: Sequence[Named[Ui]]

    # The core loop, and those who carry out its effects.
    engine: Engine
    core_loop: CoreLoop
    saver: Saver
    effects: Dispatcher
    dag: DagIndex
    exchanges: Exchanges
    inventory: Inventory
    namespace_db: NamespaceDb
    """The names of files."""
    namespace_sync: NamespaceSync
    names_guard: IntegrityGuard

    # What people's commands use.
    writes: WritePath
    trash: Trash
    policies: PathPolicies
    folders: FolderDags
    namespace: NamespaceAccess
    tree: NodeTree
    staging: Staging
    program_keys: ProgramKeys
    ingest: Ingest
    file_index: FileIndex
    finder: BlockFinder
    verify_job: VerifyJob

    def __init__(
        self,
        config: Config,
        plugins: PluginSet,
        environ: Mapping[str, str],
        extras: Callable[[AsyncExitStack], Awaitable[None]] | None = None,
    ) -> None:
        """`extras` opens what belongs to the process rather than the node (control socket, watched folder), last before
        READY."""
        self.config = config
        self.compat = Memo()
        self.plugins = plugins
        self.api: NodeApi
        self.peers: PeerService
        """Both are set by `api.new_node`: what plugins and peers come through."""
        self.is_open = False
        """Commands can be answered."""
        self.stopping = asyncio.Event()
        """Set from the first reason to stop on."""
        self.reopens = False
        """It stops only to be opened again at once, by another `Node`."""
        self.watchers: list[Any] = []
        self.inbox, self.border, self.gc_guard = Inbox(), PeerFaultBoundary(), GcGuard()
        self.extensions = Extensions()
        self.problems = ProblemReporter(self.extensions.problems)
        self.udp = UdpEndpoint(self.inbox)
        self.bandwidth = BandwidthLimit(config.node.bandwidth_limit) if config.node.bandwidth_limit else None
        self._environ = environ
        self._extras = extras
        self._log = logger("node")
        self._notifier = Notifier(environ)
        self._failure: BaseException | None = None
        self._tasks, self._core, self._watching = Tasks(self.fail), Tasks(self.fail), Tasks(self.fail)
        self._lost, self._recoveries = LostBlocks(), Recoveries()
        self._noting = asyncio.Lock()

    # --- life -------------------------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Returns after a clean stop. Raises RalnodeError when the node could not start or an essential part failed."""
        for refused in self.plugins.refused:
            self._log.warning("plugin %s (%s) was refused: %s", refused.name, refused.origin, refused.reason)
        if not self.plugins.plugins and not self.plugins.missing:
            self._say_no_plugins()
            return
        self.chosen = choose(self.plugins, self.config)
        check_options(self.plugins, self.config)
        check_certificate(self.config)
        for warning in (*self.config.warnings, *check_tables(self.plugins, self.config)):
            self._log.warning("%s", warning)
        async with AsyncExitStack() as stack:
            await self._until_stopped(self._open(stack))
            if not self.stopping.is_set():
                self._notifier.ready()
            await self.stopping.wait()
            if not self.reopens:
                self._notifier.stopping()
        if self._failure is not None:
            raise self._failure

    def request_stop(self) -> None:
        """Again is harmless."""
        self.reopens = False
        self.stopping.set()

    def request_reopening(self) -> None:
        """Unless it stops already."""
        self.reopens = not self.stopping.is_set()
        self.stopping.set()

    def fail(self, error: BaseException) -> None:
        """Ends the node. The first failure counts; those that follow are its consequences."""
        if self._failure is None:
            self._failure = error
            self._log.debug("where it failed", exc_info=error)
        self.stopping.set()

    def say(self, level: str, text: str) -> None:
        """A line for the event log that does not come from the engine; `level` is info, warning or error."""
        text = text.encode(errors="backslashreplace").decode()  # it may name a path that is not UTF-8
        self._log.log(LEVELS[level], "%s", text)
        if self.is_open:
            self.engine.events.append(EventLine(clock().unix_ms, level, text))

    async def _until_stopped(self, opening: Awaitable[None]) -> None:
        """A stop that comes while the node opens ends the opening; what is open already is closed."""
        task, stopped = asyncio.ensure_future(opening), asyncio.ensure_future(self.stopping.wait())
        patience = asyncio.ensure_future(self._notifier.ask_for_patience())
        try:
            await asyncio.wait([task, stopped], return_when=asyncio.FIRST_COMPLETED)
        finally:
            stopped.cancel()
            patience.cancel()
            if not task.done():
                task.cancel()
                await asyncio.wait([task])
        if not task.cancelled():
            task.result()

    def _say_no_plugins(self) -> None:
        self._notifier.ready()
        self._log.warning("no plugins were loaded, so this node cannot work:")
        for role, lack in MISSING_ROLE_EFFECT.items():
            self._log.warning("without a %s %s", role, lack)
        self._log.warning("stopping; nothing was changed. See `ralnode plugins` for what was refused and why")
        self._notifier.stopping()

    # --- opening, from top to bottom; closing runs from bottom to top -----------------------------------------------

    async def _open(self, stack: AsyncExitStack) -> None:
        def closing(name: str, step: Callable[[], Awaitable[object]], seconds: float) -> None:
            stack.push_async_callback(bounded, name, step, seconds, self._log)

        self._open_data_folder(stack)
        self._build_plugins()
        closing("the block store", self.store.close, limits.STORE_STOP_SECONDS)
        if isinstance(self.store, RecoveringStorage):
            self.store.report_recovery(self._recoveries.note_blocks, self._recoveries.note_rebuild)
        await guarded_start("the block store", self.storage.open(self._lost.add))
        await self._fit_capacity()
        closing("the gossip socket", self.udp.close, limits.TASKS_STOP_SECONDS)
        await self.udp.open(self.settings.listen_host, self.settings.gossip_port)
        closing("the running tasks", self._tasks.close, limits.TASKS_STOP_SECONDS)
        closing("the core", self._core.close, limits.TASKS_STOP_SECONDS)

        # Before the engine is made, since the port that was bound stands in this node's record. What peers ask meanwhile
        # waits in the inbox.
        closing("the transport", self.transport.stop, limits.TRANSPORT_STOP_SECONDS)
        await guarded_start("the transport", self.transport.start(self.peers))

        self._format1 = Format1Upgrade(self.storage, self.data, self.say)
        await self._format1.load()
        repairs: list[str] = []
        names = await asyncio.to_thread(self._open_names, repairs)
        self.namespace_db = NamespaceDb(
            names, self.data.path, clock, lambda event: self.core_loop.turn([event]), self.data.monitor
        )
        closing("the table of names", self.namespace_db.close, limits.STORE_STOP_SECONDS)
        if self._format1.is_due:
            me = NodeInfo(self.identity.id, self.settings.name, 0)
            await self._format1.run(names, self.identity, me, self.config.node.sources_dir)
        await self._write_down(self.data.refill_ballast)
        await self.storage.measure()
        self._make_core()
        names.rules = WriteRules(self.config.node.copies, lambda: PATH_POLICY in self.engine.active_features)
        self._make_jobs()
        await self.folders.load()
        saved = await self.storage.load_state(b"catalogue/")
        everything, is_loading = await asyncio.to_thread(self._first_names, names)
        self.effects.carry_out(
            self.engine.start(saved, everything, self.storage.usage(), clock(), is_loading=is_loading)
        )
        self.core_loop.turn([NodeChanged(least_copies=self.data.least_copies())])
        if PATH_POLICY not in self.engine.active_features and Policies(names.table).within(""):
            self.core_loop.turn([FeatureActivated(PATH_POLICY)])  # the record that said so was lost with the index
        self.is_open = True
        self.extensions.load(self)
        self.engine.events.extend(EventLine(clock().unix_ms, "error", text) for text in repairs)
        if everything.is_incomplete and not everything.is_lost and names.table.is_checked:
            self.say(
                "warning",
                "part of the list of files is missing on this machine: names.db was damaged, or is older than the blocks. "
                "It comes back from any machine that knows it; until then no block is freed here",
            )
        if everything.is_lost:
            self.say(
                "warning",
                "the list of files was lost on this machine. It comes back from the others as soon as one is online; until then nothing is "
                "deleted here. If there is no other machine, restore a backup: ralnode restore FILE",
            )
        stack.callback(self.file_index.close)
        stack.callback(self.ingest.close)
        stack.callback(self.staging.close)
        closing("the verification", self.verify_job.close, limits.TASKS_STOP_SECONDS)
        closing("the last words", self._say_goodbye, limits.GOODBYE_SECONDS)
        self._run_core(is_loading=is_loading)
        for address in self.data.hints():
            self.inbox.offer(PeerHinted(address, "remembered"))

        closing("the optional services", self.services.stop, limits.SERVICES_STOP_SECONDS)
        await self.services.start(self._hinted, self.transport.port)
        if self.pages:
            self.core_loop.turn([NodeChanged(page_url=self.pages[0].service.url)])
        await self.tell_gateways()
        if self._extras is not None:
            await self._extras(stack)
        reporting = Tasks(self.fail)  # ends before the watchers do, so that their last state stands
        closing("the report of problems", reporting.close, limits.TASKS_STOP_SECONDS)
        reporting.spawn("problems", self.problems.run(self.engine, self.inbox))
        reporting.spawn("off-site copy", self.extensions.check_offsite(self))
        for name, extension in self.extensions.loaded.items():
            reporting.spawn(f"plugin {name}", extension.run())

    def _hinted(self, hint: Hint) -> None:
        self.inbox.offer(PeerHinted(hint.address, hint.origin))

    def _open_data_folder(self, stack: AsyncExitStack) -> None:
        node = self.config.node
        assert node.data_dir is not None, "config.load fills it in"
        check_data_dir(self.config, self._environ)
        self.data = stack.enter_context(DataDir(node.data_dir, node.disk_timeout_seconds))
        code = find_join_code(node, self._environ)
        self.identity = open_identity(self.data.path, code.secret if code else None)
        DataDirRecord.of(node.data_dir, self._environ).note(self.identity.id)
        record_start(self.config, self._environ)
        wanted_bytes = self.data.wanted_capacity(node.capacity_bytes)
        for note in self.data.notes:
            self.say("warning", note)
        self.settings = settings_of(node, self.data.path, wanted_bytes or INT_MAX, code.addresses if code else ())

    def _build_plugins(self) -> None:
        boot_nonce = self.data.next_boot_nonce()

        def build(offer: Offer) -> Any:
            log, rng = logger(role_name(offer)), random.Random(secrets.randbits(64))
            context = Context(self.settings, self.identity, self.api, log, rng, boot_nonce, self._notifier.progress)
            return build_one(offer, self.config, context)

        def several(role: str) -> Sequence[Named[Any]]:
            return [Named(role_name(offer), build(offer)) for offer in self.chosen.by_role[role]]

        self.store = build(self.chosen.one("storage"))
        transport = build(self.chosen.one("transport"))
        if self.bandwidth and not isinstance(transport, CopyingTransport):
            raise ConfigError(
                "[node] bandwidth_limit: the chosen transport cannot tell copies from reads. Nothing was started"
            )
        self.gossip = build(self.chosen.one("gossip"))
        self.planner = build(self.chosen.one("planner"))
        self.discoveries, self.gateways, self.pages = several("discovery"), several("gateway"), several("ui")
        self.transport = cast("Transport", GuardedTransport(transport, self.border))  # passes on what asks no peer
        self.meters = Meters(self.store)
        self.storage = self.meters.storage
        self.dag = DagIndex(self.storage)
        self.exchanges = Exchanges(self.transport, self.inbox, self._tasks)
        self._heap = HeapTrimmer()

        async def at_rest() -> None:
            await asyncio.to_thread(self._heap.trim)
            await self._write_down(self.data.refill_ballast)
            await self.regain_capacity()

        self.usage = UsageWatch(self.storage, self.inbox, at_rest)
        background = [
            Named(role_name(offer), BackgroundService(partial(build, offer)))
            for offer in self.chosen.by_role["service"]
        ]
        self.services = OptionalServices(
            self.discoveries, self.gateways, self.pages, background, self._watching, self._log
        )

    async def _fit_capacity(self) -> None:
        """Only the open store knows how much room there is: its blocks may have a disk of their own."""
        usage, wanted_bytes = await self.storage.measure(), self.data.wanted_capacity(None)
        is_lost = wanted_bytes is None and not self.data.is_first_start
        capacity_bytes = fitting(usage, 0 if is_lost else wanted_bytes)
        if capacity_bytes != usage.capacity_bytes:
            await self.storage.set_capacity(capacity_bytes)
        self.settings = replace(self.settings, capacity_bytes=capacity_bytes)
        if is_lost:  # the owner may not have wanted half of the disk
            self.say(
                "warning",
                f"the capacity of this node was lost with {self.data.path / NODE_FILE}: using {format_size(capacity_bytes)}, so "
                "that it takes no more of the disk. Set it with `ralnode capacity SIZE`",
            )
        elif wanted_bytes is None:
            await self._write_down(partial(self.data.declare_capacity, capacity_bytes))
        elif capacity_bytes < wanted_bytes:
            self.say(
                "warning",
                f"the disk has room for {format_size(room_bytes(usage) or 0)}, not for {format_size(wanted_bytes)}: using "
                f"{format_size(capacity_bytes)} until it has more",
            )

    def _open_names(self, repairs: list[str]) -> NamespaceStore:
        """Where blocks are, there was a table. `repairs` gets the lines for the event log. Raises LocalError."""

        def say(level: str, text: str) -> None:
            self.say(level, text)
            if level == "error":
                repairs.append(text.encode(errors="backslashreplace").decode())

        folder, me, name = self.data.path, self.identity.id, self.settings.name
        lost_ms = clock().unix_ms if self.storage.usage().block_count and not self._format1.is_due else 0
        table = open_table(folder, me + secrets.token_bytes(4), name, say, may_defer=not self._format1.is_due)
        return NamespaceStore.in_folder(folder, me, name, secrets.token_bytes(4), lost_ms, table=table)

    def _first_names(self, names: NamespaceStore) -> tuple[NamesChanged, bool]:
        """Return what the engine starts with, and whether the contents are to be loaded afterwards. Blocking."""
        if names.table.is_checked and not self._lists.exists():
            sources, following = names.sources_after(START, PART_CONTENTS_MAX)
            if following is None:
                return replace(names.outline(), sources=tuple(sources)), False
        return names.outline(), True

    def _make_core(self) -> None:
        node, settings = self.config.node, self.settings
        me = info_of(self.identity.id, settings, self.addresses(), self.udp.port)
        self.engine = Engine(
            replace(me, draining=self.data.is_draining(), replaces=self.data.replaced()),
            self.identity,
            self.gossip,
            engine_options(node, self.planner),
            random.Random(secrets.randbits(64)),
            Address(settings.listen_host, self.udp.port),
            self.border,
        )
        self.problems.sources.append(partial(self.data.monitor.problems, self.engine.problems))
        self.problems.sources.append(self.engine.problems)
        stored, held = self.usage.changed, self.store if isinstance(self.store, ListsHeld) else None
        fetches = Fetches(self.storage, self.transport, self.inbox, self._tasks, stored, limit=self.bandwidth)
        self.inventory = Inventory(
            self.storage, self.transport, self.dag, self.inbox, self._tasks, self.gc_guard, self.say, stored, held,
        )  # fmt: skip
        self.saver = Saver(self.storage, self.say)
        self.namespace_sync = NamespaceSync(
            self.namespace_db, self.transport, self.inbox, self._tasks, lambda: self.engine.active_features
        )
        self.effects = Dispatcher(
            saver=self.saver,
            exchanges=self.exchanges,
            planning=Planning(self.planner, self.inbox, self._tasks, self.say),
            fetches=fetches,
            inventory=self.inventory,
            send=self.udp.send,
            namespace_sync=self.namespace_sync,
            fail=self.fail,
            log=self._log,
        )
        self._lists = ListCache(self.data.path, self.storage, held, self.engine)

        def watch(events: Sequence[Event], effects: Sequence[Effect]) -> None:
            self.meters.tally.watch(events, effects)
            self._lists.watch(events)

        self.core_loop = CoreLoop(self.engine, self.inbox, self.effects.carry_out, clock, watch)
        self.rates = Rates(self.identity.id, self.transport.traffic, late=self.meters.loop_lag.observe)

    def _make_jobs(self) -> None:
        self.folders = FolderDags(self.storage, self.namespace_db)
        self.names_guard = IntegrityGuard(self.namespace_db, self.namespace_sync, self.folders, self.engine, self.say)
        self.problems.sources.append(self.names_guard.problems)
        self.problems.sources.append(self.services.problems)
        self.finder = BlockFinder(self.storage, self.transport, self.engine, self.folders)
        self.namespace = NamespaceAccess(self.namespace_db, self.engine, self.finder, clock, self.check_clock)
        self.program_keys = ProgramKeys(self.identity, self.engine, self.namespace)
        self.trash = Trash(self.namespace_db, self.engine, clock, lambda wanted: self.writes.copies.confirmed(wanted))  # noqa: PLW0108 - made below
        self.policies = PathPolicies(self.namespace, self.engine, clock, self.config.node.copies, self.require_feature)
        self.writes = WritePath(
            storage=self.storage, index=self.dag, engine=self.engine, names=self.namespace_db, finder=self.finder,
            guard=self.gc_guard, trash=self.trash,
            destinations=Destinations(self.namespace_db, self.config.node.copies, self.policies.prepare),
            say=partial(self.say, "info"),
        )  # fmt: skip
        self.file_index = FileIndex(self.data.path, self.data.monitor)
        before = partial(PreviousAdds, self.file_index, self.namespace_db, self.namespace.copies.whole)
        self.ingest = Ingest(self.writes, before)
        self.staging = Staging(self.writes, lambda root, size_bytes: self.namespace.reader.content(root, 0, size_bytes))
        contents = ContentWriter(self.namespace, self.staging, self.writes, self.trash, self.engine, clock)
        browser = Browser(self.namespace, self.policies, self.engine, self.finder, self.status)
        self.tree = NodeTree(self.namespace, contents, browser, self.policies, self.engine, clock)
        self.verify_job = VerifyJob(
            lambda: self.storage, check_names=self.names_guard.check, missed=partial(missed_blocks, self.engine)
        )
        self.rotation = Rotation(self.identity, self.data, self.engine, self.request_reopening)

    async def _load_and_save_lists(self, *, is_loading: bool) -> None:
        """Never returns. Reads and writes are served while a large pool's contents are loaded."""
        if is_loading:
            await self.namespace_db.load()
            await self._lists.recall(lambda event: self.core_loop.turn([event]))
            await self.namespace_db.is_checked.wait()  # until then, what was loaded may be damaged
            await self.namespace_db.between_changes(lambda: self.core_loop.turn([Loaded()]))
        await self._lists.run()

    def _run_core(self, *, is_loading: bool) -> None:
        essential = {
            "saving": self.saver.run(),
            "core loop": self.core_loop.run(),
            "transport": self.transport.wait(),
            "gossip socket": self.udp.wait(),
            "disk usage": self.usage.run(),
            "disk faults": self.usage.watch_faults(self.say),
            "recovered blocks": self._recoveries.run(
                self.storage, self.engine.table, self.inbox, self.inventory.finish_listings
            ),
            "lost blocks": self.inventory.watch(self._lost),
            "data folder": self.data.monitor.run(),
            "heap": self._heap.run(),
            "rates": self.rates.run(),
            "check of all blocks": self.verify_job.run(),
            "addresses": self._watch_addresses(limits.ADDRESS_SECONDS),
            "next secret": self.rotation.watch(),
            "parts of adds": self.writes.spiller.run(),
            "abandoned writes": self.writes.run(lambda size: self.inbox.put(NodeChanged(upload_bytes=size))),
            "names": self.namespace_db.run(),
            "block lists": self._load_and_save_lists(is_loading=is_loading),
            "repair of names": self.names_guard.repair_when_damaged(),
            "comparison of names": self.names_guard.compare_after_starts(),
            "small files": self.writes.group_commit.run(),
            "trash": self.trash.run(),
        }
        for name, work in essential.items():
            self._core.spawn(name, run_essential(name, work))
        probe = StoreProbe(self.storage)
        self._core.spawn("watchdog", self._notifier.watch(probe.reads, probe.writes))
        self._core.spawn("notes of old adds", forget_old(self.storage))
        self._core.spawn("status line", self._notifier.tell(lambda: self.status().sentence))

    async def _say_goodbye(self) -> None:
        """The engine's last effects go out, and all its state is durable. A node that has been drained leaves the cluster."""
        self.effects.carry_out(self.engine.handle(Stopping(for_good=self.engine.is_drained), clock()))
        await asyncio.shield(self.saver.flush())

    # --- questions --------------------------------------------------------------------------------------------------

    def status(self) -> ClusterStatus:
        rates, limit = self.rates.per_node, self.bandwidth
        if limit:
            rates = {**rates, self.identity.id: limit.steady(rates[self.identity.id])}
        status = self.engine.status(clock(), rates, self.problems.current())
        warning = "; ".join(filter(None, (each.warning() for each in (self.services, self.plugins, self.extensions))))
        me = next(node for node in status.nodes if node.is_me)
        warning = "; ".join(filter(None, (me.warning, warning, me.problem_warning)))
        advice = (
            ""
            if status.stored_health in (Health.HEALTHY, Health.FULL)
            else self._format1.advice(self.engine.ever_met())
        )
        status = replace(
            status,
            sentence=" ".join(filter(None, (status.sentence, limit.sentence if limit else "", advice))),
            nodes=tuple(replace(n, warning=warning) if n.is_me else n for n in status.nodes),
            gateways=self.open_gateways(),
            check=self.verify_job.state.status,
            readers=self.readers(),
            upload_bytes=self.writes.unfinished_bytes(),
        )
        for extension in self.extensions:
            status = extension.amend_status(status)
        return status

    def readers(self) -> Readers:
        """What this machine's configuration says, else what a user has decided for the cluster."""
        return self.config.node.readers or self.engine.readers

    def open_gateways(self) -> tuple[GatewayStatus, ...]:
        """Those that say where they listen, also with port 0."""
        return gateways_of(self.gateways, self.engine.me.addresses)

    def metrics(self) -> Sequence[Metric]:
        """Every one stands in metrics/table.py."""
        status, udp = self.status(), self.udp
        gauges = self.gossip.gauges() if isinstance(self.gossip, GaugingGossip) else {}
        return [
            *cluster.from_status(status),
            *cluster.from_nodes(status.nodes),
            *cluster.from_usage(self.storage.usage()),
            *cluster.from_verify(self.verify_job.state),
            *cluster.from_services(self.services.states),
            *cluster.from_gossip(self.gossip.counters(), gauges),
            *cluster.from_traffic(self.transport.traffic()),
            *self.meters.samples(),
            sample("ralnode_datagrams_total", udp.received_count, direction="received"),
            sample("ralnode_datagrams_total", udp.sent_count, direction="sent"),
            sample("ralnode_datagrams_dropped_total", udp.oversize_count, reason="too large"),
            sample("ralnode_datagrams_dropped_total", udp.send_error_count, reason="not sent"),
            sample("ralnode_datagrams_dropped_total", self.inbox.dropped_count, reason="core busy"),
            *(sample("ralnode_peer_faults_total", count, kind=kind) for kind, count in self.border.counts.items()),
            sample("ralnode_copied_disk_timestamp_seconds", self.engine.me.copied_unix_ms / 1000),
            sample("ralnode_loop_turns_total", self.core_loop.turn_count),
            sample("ralnode_loop_lag_seconds_max", self.rates.loop_lag_seconds_max),
            sample("ralnode_events_waiting", len(self.inbox)),
            *process.samples(),
            cluster.build_info(status.version, status.planner, self.chosen.one("storage").provider.name),
            *(each for extension in self.extensions for each in extension.metrics()),
            *self.services.metrics(),
        ]

    def addresses(self) -> tuple[Address, ...]:
        """Where peers should dial this node's transport."""
        return addresses_of(self.settings.listen_host, self.transport.port, self.config.node.announce)

    def check_clock(self) -> None:
        """Raises RefusedError while this machine's clock is wrong: no machine would take a change that is made here."""
        fault = self.engine.clock_fault(clock())
        if fault:
            raise RefusedError(f"{fault} Nothing was changed")

    # --- content ----------------------------------------------------------------------------------------------------

    async def publish(self, added: Added) -> AddOutcome:
        """Commit an add: its blocks become copies, and its files get their names. Raises as `publish_all`."""
        return (await self.publish_all([added]))[0]

    async def publish_all(self, adds: Sequence[Added]) -> list[AddOutcome]:
        """Commit the adds of one transaction, all or none. Raises RefusedError, StorageFullError, UnavailableError."""

        async def prepare(added: Added) -> None:
            await self.namespace.prepare(added.place.path)
            await make_way(self.namespace, added, self.say)

        return await publish(self.writes, adds, prepare)

    def note_unlinked(self, keys: Sequence[BlockKey]) -> None:
        """Tell the engine of blocks whose links the store has dropped on purpose."""
        self._lost.add_unlinked(keys)

    # --- changes to this node ---------------------------------------------------------------------------------------

    async def set_capacity(self, capacity_bytes: int) -> None:
        """In the store, in the node record, and written down for the next start. Raises StorageFullError, nothing
        changed."""
        before = self.storage.usage().capacity_bytes
        await self.storage.set_capacity(capacity_bytes)
        try:
            await self._write_down(partial(self.data.declare_capacity, capacity_bytes))
        except LocalError:
            await self.storage.set_capacity(before)
            raise
        await self.inbox.put(NodeChanged(capacity_bytes=capacity_bytes))
        self.usage.changed()

    async def regain_capacity(self) -> None:
        """A capacity that was cut to the disk comes back when that has room again, in steps that are worth a new plan."""
        async with self._noting:  # a new capacity may be on its way to the data folder
            usage, wanted_bytes = self.storage.usage(), self.data.wanted_capacity(None) or 0
            capacity_bytes = fitting(usage, wanted_bytes)
            if usage.capacity_bytes < min(wanted_bytes, usage.capacity_bytes * 11 // 10) <= capacity_bytes:
                await self.storage.set_capacity(capacity_bytes)
                await self.inbox.put(NodeChanged(capacity_bytes=capacity_bytes))
                self.say("info", f"the disk has room again: this machine shares {format_size(capacity_bytes)}")

    async def set_draining(self, draining: bool) -> None:
        """In the node record, and written down for the next start."""
        await self._write_down(partial(self.data.declare_draining, draining))
        await self.inbox.put(NodeChanged(draining=draining))

    async def accept_one_copy(self, one_copy: bool) -> None:
        """Whether files may be on one machine only once this one has let go of its copies."""
        await self._write_down(partial(self.data.declare_one_copy, one_copy))
        await self.inbox.put(NodeChanged(least_copies=self.data.least_copies()))

    async def take_over(self, node: NodeId) -> None:
        """Plans give this node the share of that one from now on."""
        await self._write_down(partial(self.data.declare_replaced, node))
        await self.inbox.put(NodeChanged(replaces=node))

    async def forget(self, node: NodeId) -> None:
        """Takes a dead node out of every plan, until it comes back. Raises RefusedError as `check_clock`: what that node says
        later by its own clock must count again."""
        self.check_clock()
        await self.inbox.put(NodeForgotten(node))

    async def share(self, readers: Readers) -> None:
        """On every machine, as soon as it hears of it. Durable here on return. Raises RefusedError as `check_clock`."""
        self.check_clock()
        self.core_loop.turn([ReadersChosen(readers)])
        await self.saver.flush()

    async def confirm_time(self) -> None:
        """Accept this machine's clock as right, durably, and expire the trash by it."""
        self.core_loop.turn([TimeConfirmed()])
        await self.saver.flush()
        await self.trash.look()

    async def require_feature(self, feature: str, purpose: str) -> None:
        """Activate a feature for the whole pool, durably. Raises RefusedError that names the machines to upgrade."""
        if feature not in self.engine.active_features:
            self.check_clock()
            is_joining = self.settings.known_peers or self.data.hints()
            if is_joining and len(self.engine.ever_met()) == 1:
                raise RefusedError(f"{purpose} must wait until this machine has met the others. Nothing was changed")
            if lacking := self.engine.lacking_feature(feature):
                raise RefusedError(
                    f"{purpose} needs a newer ralnode on {', '.join(lacking)}. Nothing was changed. Upgrade it there, or "
                    "use `ralnode forget` for a machine that is gone for good"
                )
            self.core_loop.turn([FeatureActivated(feature)])
        await self.saver.flush()

    async def hint(self, addresses: Sequence[Address]) -> None:
        """Tells the engine, and remembers for the next start, where a peer may listen."""
        await self._write_down(partial(self.data.remember_hints, addresses))
        for address in addresses:
            await self.inbox.put(PeerHinted(address, "user"))

    async def stop_soon(self, away_seconds: float | None) -> None:
        """Begins a clean stop after this call has been answered. `away_seconds`: tell the cluster to move nothing for so
        long (a reboot)."""
        delay = limits.STOP_DELAY_SECONDS
        if away_seconds is not None:
            await self.inbox.put(NodeChanged(away_until_ms=clock().unix_ms + int(away_seconds * 1000)))
            delay = limits.AWAY_SPREAD_SECONDS
        asyncio.get_running_loop().call_later(delay, self.request_stop)

    async def _write_down(self, write: Callable[[], None]) -> None:
        """Writes to the data folder, which waits for the disk: one after the other, and not on the event loop."""
        async with self._noting:
            await asyncio.to_thread(write)

    # --- what others are told of this node --------------------------------------------------------------------------

    async def tell_page_url(self) -> None:
        """Brings the page's address in this node's record up to date: it moves to the LAN when it gets a password."""
        if self.pages and self.pages[0].service.url != self.engine.me.page_url:
            await self.inbox.put(NodeChanged(page_url=self.pages[0].service.url))

    async def tell_gateways(self) -> None:
        """Brings the gateway's port in this node's record up to date."""
        port = reachable_port(self.open_gateways(), self.engine.me.addresses)
        if port != self.engine.me.gateway_port:
            await self.inbox.put(NodeChanged(gateway_port=port))

    async def _watch_addresses(self, every_seconds: float) -> None:
        """Never returns. Tells the cluster when this machine's addresses change (DHCP, a cable plugged in), and when a
        gateway of it comes up late; and the log who may read, when that changes."""
        readers = self.readers()
        while True:
            await asyncio.sleep(every_seconds)
            if self.readers() != readers:
                readers = self.readers()
                self.say("info", READERS_SENTENCES[readers])
            found = await asyncio.to_thread(self.addresses)
            if found != self.engine.me.addresses:
                self.say("info", f"this node's address is now {found[0]}")
                await self.inbox.put(NodeChanged(addresses=found))
            await self.tell_gateways()
            await self.tell_page_url()
