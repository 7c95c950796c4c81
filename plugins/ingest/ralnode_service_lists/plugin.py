"""Registers the service `lists` (lists.py) with the node, and the control commands that `ralnode sources` sends."""

from __future__ import annotations

from ralnode.api import NodeCommand, NoOptions, Provider, Service, hookimpl
from ralnode_service_lists.lists import Lists
from ralnode_service_lists.model import SERVICE, Followed, ListsAnswer, ListStatus, UnfollowParams


@hookimpl
def provide_service() -> Provider[Service]:
    return Provider(SERVICE, lambda context, _options: Lists(context), summary="follows lists of files (sources.json)")


@hookimpl
def provide_node_commands() -> list[NodeCommand]:
    return [
        NodeCommand("lists", _lists, service=SERVICE, from_peer=True),
        NodeCommand("follow", Lists.follow, Followed, service=SERVICE, from_peer=True),
        NodeCommand("unfollow", _unfollow, UnfollowParams, service=SERVICE, from_peer=True),
    ]


async def _lists(lists: Lists, _params: NoOptions) -> ListsAnswer:
    """Report the lists that this node follows."""
    return ListsAnswer(lists.node_name, tuple(await lists.status()))


async def _unfollow(lists: Lists, params: UnfollowParams) -> ListStatus:
    """Stop following a list."""
    return await lists.unfollow(params.where)
