"""The command `rotate` names who stays; the next secret is taken from members, a whole one only."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from ralnode.api import RefusedError, UnavailableError, UsageError
from ralnode.control.commands.registry import Origin, run
from ralnode.identity.join_code import JoinCode

if TYPE_CHECKING:
    from tests.control.conftest import ControlNode
else:
    ControlNode = Any


async def test_the_answer_tells_who_has_the_new_secret_and_who_is_shut_out(
    node: ControlNode, other: ControlNode
) -> None:
    assert await run(node, "rotate", {"nodes": ["cellar", "attic"]}) == {
        "code": JoinCode(b"\x01" * 32, (node.address,)).encode(), "nodes": ["attic", "cellar"], "offline": [], "left_out": [],
    }  # fmt: skip
    assert (await run(node, "rotate", {"nodes": []}))["left_out"] == ["cellar"]
    node.loses(other)
    assert (await run(node, "rotate", {"nodes": []}))["offline"] == ["cellar"]
    with pytest.raises(UnavailableError, match=r"cellar is offline\. Nothing was changed"):
        await run(node, "rotate", {"nodes": ["cellar"]})


async def test_only_the_owner_of_a_machine_may_rotate_and_only_whole_secrets_are_kept(node: ControlNode) -> None:
    for origin in (Origin.PEER, Origin.PAGE):
        with pytest.raises(RefusedError):
            await run(node, "rotate", {}, origin)
    for wrong in ("", "no", "ab" * 31):
        with pytest.raises(UsageError, match="not a pool's secret"):
            await run(node, "keep_secret", {"secret": wrong}, Origin.PEER)
    assert not node.rotation.kept
    await run(node, "keep_secret", {"secret": "ab" * 32}, Origin.PEER)
    assert node.rotation.kept == b"\xab" * 32
