"""Builds the real DAG of a folder into a dictionary, as `ralnode.testing.content` does for a file."""

from collections.abc import Mapping

from ralnode.dag.build import Built, make_symlink
from ralnode.dag.profile import V1_2025, Profile
from ralnode.dag.tree import TreeBuilder
from ralnode.testing.content import Blocks, build_file, store

type Tree = Mapping[str, bytes | None]
"""A folder as a map from path to content. None is a directory, and a path that ends in `@` is a symlink to its
content.
"""


def build_tree(into: Blocks, tree: Tree, profile: Profile = V1_2025) -> Built:
    """Build a folder's DAG, put its blocks into `into`, and return its root."""
    builder = TreeBuilder(profile)
    for path, data in sorted(tree.items(), key=lambda item: item[0].split("/")):
        names = tuple(name.encode() for name in path.removesuffix("@").split("/"))
        if data is None:
            store(into, builder.add_directory(names))
        elif path.endswith("@"):
            built, block = make_symlink(profile, data)
            store(into, [block, *builder.add(names, built)])
        else:
            store(into, builder.add(names, build_file(into, data, profile)))
    built, last = builder.finish()
    store(into, last)
    return built
