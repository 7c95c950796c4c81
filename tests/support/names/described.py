"""What the table of names says of files and folders, read from their blocks, and what a tool of IPFS says of what was added."""

from ralnode.api import BlockKey, Root, Source, Storage
from ralnode.blocks.dag_index import DagIndex
from ralnode.dag.build import make_symlink
from ralnode.dag.profile import V1_2025, Profile
from ralnode.dag.tree import TreeBuilder
from ralnode.files.ingest import Added
from ralnode.localfs.model import SYMLINK


async def describe(storage: Storage, root: Root, name: str = "a source") -> Source:
    dag = await DagIndex(storage).walk(root, strict=True)
    return Source(
        root, name, dag.content_bytes, len(dag.leaves), dag.leaves.total_bytes, len(dag.interior), dag.interior_bytes,
        is_directory=dag.is_directory,
    )  # fmt: skip


def root_of(added: Added, profile: Profile = V1_2025) -> Root:
    """Of a folder as `ipfs add` gives it."""
    first = added.files[0]
    if first.built is not None and not first.item.path:
        return first.built.cid
    builder = TreeBuilder(profile)
    for made in sorted(added.files, key=lambda made: made.item.path):
        if made.built is not None:
            builder.add(made.item.path, made.built)
        elif made.item.kind == SYMLINK:
            builder.add(made.item.path, make_symlink(profile, made.item.target)[0])
        else:
            builder.add_directory(made.item.path)
    return builder.finish()[0].cid


def leaves_of(added: Added) -> list[BlockKey]:
    return [key for made in added.files if made.dag is not None for key in made.dag.leaves]
