"""The hooks through which a bundled plugin takes part in a running node, and the parts of the node that it may use.

A bundled plugin names a subclass of `NodeExtension` in the entry point group `ralnode.extensions`; extension_loader.py
loads and calls it. The group is separate from `ralnode.plugins`, so extensions run whatever `RALNODE_PLUGINS` and
`[use]` say, and take no name away from third parties.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Protocol, runtime_checkable

if TYPE_CHECKING:
    from starlette.routing import Route

    from ralnode.api import BlockKey, ClusterStatus, Gateway, Metric, NodeApi, NodeCommand, Root, Storage
    from ralnode.api.problems import Problem
    from ralnode.blocks.dag_index import DagIndex
    from ralnode.blocks.staging_grace import StagingGrace
    from ralnode.catch_up.gate import CatchUp
    from ralnode.core.config.effective import Config
    from ralnode.core.plugins.construction import Named
    from ralnode.engine.pool_view import PoolView
    from ralnode.files.ingest.file_index import FileIndex
    from ralnode.files.ingest.ingest import Ingest
    from ralnode.files.ingest.model import Added, AddOptions, Report
    from ralnode.files.tree.access import NamespaceAccess
    from ralnode.files.tree.node_tree import NodeTree
    from ralnode.files.write.write_path import WritePath
    from ralnode.identity.data_dir import DataDir
    from ralnode.identity.identity import NodeIdentity
    from ralnode.internal.jobs import Job
    from ralnode.namespace.service.database import NamespaceDb
    from ralnode.namespace.service.folder_dags import FolderDags
    from ralnode.namespace.write.add_rules import AddOutcome


class FeatureActivation(Protocol):
    """The part of the node's administration that an extension may use."""

    async def require_feature(self, feature: str, purpose: str) -> None:
        """Activate a feature for the whole pool. Raise RefusedError, naming `purpose`, if a machine lacks it."""


class NodeAccess(Protocol):
    """The parts of an open node that an extension may use, from the event loop."""

    api: NodeApi
    config: Config
    data: DataDir
    identity: NodeIdentity
    storage: Storage
    """The block store, wrapped so that its operations are counted for the metrics."""
    store: Storage
    """The storage plugin's own object, for testing which optional protocols it implements."""
    dag: DagIndex
    staging_grace: StagingGrace
    namespace_db: NamespaceDb
    namespace: NamespaceAccess
    catch_up: CatchUp
    folders: FolderDags
    tree: NodeTree
    writes: WritePath
    ingest: Ingest
    file_index: FileIndex
    gateways: Sequence[Named[Gateway]]
    watchers: list[Any]
    """The running folder watchers. The watch plugin fills this list, and the greeting of `ralnode run` reads it."""

    @property
    def engine(self) -> PoolView:
        """The read-only view of the pool's state."""

    @property
    def admin(self) -> FeatureActivation:
        """The means to activate a feature of the pool."""

    @property
    def extensions(self) -> Iterable[NodeExtension]:
        """The loaded extensions, among which a control command finds its own."""

    def log_event(self, level: str, text: str) -> None:
        """Write a line to the log and the event log. `level` is info, warning or error."""

    def check_clock(self) -> None:
        """Raise RefusedError while this machine's clock is wrong."""

    def note_unlinked(self, keys: Sequence[BlockKey]) -> None:
        """Tell the engine of blocks whose links the store has dropped on purpose."""

    async def publish_all(self, adds: Sequence[Added]) -> list[AddOutcome]:
        """Commit the adds of one write transaction, all or none."""


class NodeExtension:
    """The base class of a bundled plugin's part of the node. Every hook does nothing unless it is overridden.

    The node builds one instance each time it opens. Unlike a service, an extension is not supervised: an exception from
    `start` or `run` ends the node. Mark each hook with `@override`, so that mypy notices a rename.
    """

    commands: ClassVar[Sequence[NodeCommand]] = ()
    """Control commands, which take precedence over those of other plugins. Their target is the `NodeAccess`."""

    def __init__(self, node: NodeAccess) -> None:
        self.node = node

    async def start(self, sources: Sequence[Path], *, no_sources: bool) -> None:
        """Start after the gateways and services, and before the control socket. Only `ralnode run` calls this hook.

        The arguments are its options `--sources` and `--no-sources`.
        """

    async def close(self) -> None:
        """Undo `start`, after the control socket has closed. This hook is also called when `start` has failed."""

    async def run(self) -> None:
        """Work in the background. The task starts last, and is cancelled first when the node stops."""

    def routes(self) -> Iterable[Route]:
        """Return routes for the control socket. control/streams.py streams; control/peer_user.py identifies the caller."""
        return ()

    def problems(self) -> Iterable[Problem]:
        """Return problems for this node's record. The node asks every second and for every status, so do no IO."""
        return ()

    def jobs(self) -> Iterable[Job] | None:
        """Return the jobs that this extension does on this machine, without IO, or None while they are not known."""
        return ()

    async def open_contents(self) -> Iterable[Root]:
        """Return the contents that programs have open, as of a moment after this call. Raise UnavailableError in doubt."""
        return ()

    async def check_restore(self, path: str) -> None:
        """Raise RefusedError if an earlier state of a file or folder must not be restored now."""

    def metrics(self) -> Iterable[Metric]:
        """Return samples for /metrics, without IO."""
        return ()

    def amend_status(self, status: ClusterStatus) -> ClusterStatus:
        """Return the status as this node shows it. Peers do not learn of the changes."""
        return status


@runtime_checkable
class Importer(Protocol):
    """An extension that fetches from outside the pool. `NodeApi.pull` and `add --from` delegate to it."""

    async def pull(
        self,
        root: bytes,
        places: Sequence[str],
        options: AddOptions,
        report: Report,
        *,
        insecure: bool = False,
        dialled: str = "",
        size_bytes: int | None = None,
    ) -> Added:
        """Fetch the DAG below `root` into a write transaction, which the caller publishes."""
