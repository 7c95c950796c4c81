"""Everything that a release offered to Python programs is still there, but for the exceptions listed here.

`tests/support/releases/python_surface.py` says how to record the next release.
"""

import inspect
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from releases.python_surface import breaks, is_compatible, resolve

from ralnode import api
from ralnode.compat.api.plugins import check_supported
from ralnode.dag.keys import LeafKeys
from ralnode.testing import planner_views

RECORDS = sorted(Path(__file__).with_name("python_surface").glob("*.txt"))

REFUSED_MEMBERS = {
    "api.model:Plan.digest": "ClusterStatus.plan_digest",
    "api.model:Plan.urgent": "Plan.mine",
    "api.model:Plan.want": "Plan.mine",
    "api.status:ClusterStatus.histogram": "ClusterStatus.health",
    "api.status:NodeStatus.linked_count": "NodeStatus.copy_bytes",
    "api.status:PlanChange.gained_bytes": "PlanChange.missing_bytes",
    "api.status:PlanChange.gained_count": "PlanChange.missing_count",
    "api.status:PlanChange.released_count": "PlanChange.planned_count",
    "testing.memory_peer:Asked.streams": "Asked.streams_begun",
}
REFUSED_ARGUMENTS = {
    "api.model:NodeInfo": ("plan_digest", "report"),
    "api.status:ClusterStatus": ("sources", "entries"),
    "api.status:NodeStatus": ("wanted_count", "planned_count"),
    "api.status:PlanChange": ("gained_count", "missing_count"),
    "testing.memory_peer:Asked": ("streams", "streams_begun"),
}
REFUSED_WITH_ROLE = {
    "api.model:Usage": ("storage", "Usage.room_bytes"),
    "api.roles.storage:Storage": ("storage", "copies, find, keep, measure, release"),
    "api.roles.transport:PeerService.blocks": ("transport", "PeerService.blocks(keys)"),
    "api.roles.transport:Transport.fetch_blocks": ("transport", "fetch_blocks(peer, keys)"),
    "testing.memory_peer:MemoryPeer.blocks": ("transport", "blocks(keys)"),
    "testing.storage_contract:StorageContract.fill": ("storage", "ralnode.api.Storage"),
    "testing.storage_quota_contract:StorageQuotaContract.fill": ("storage", "ralnode.api.Storage"),
}
ADAPTED = {
    "api.model:Held.OWNED",
    "api.model:Plan",
    "api.model:PlanNode",
    "api.model:View",
    "api.roles.gossip:Gossip.announce",
    "api.roles.planner:ExplainingPlanner.explain",
    "api.roles.planner:Planner.needs_holdings",
    "api.roles.surface:Content",
    "dag.walk:Bounds",
    "testing.planner_views:make_nodes",
    "testing.planner_views:make_view",
}
"""The signature is that of 636bb0d, and the old calls work too: see below and test_old_plugins.py."""
EXCEPTIONS = {"5bd0c8b": {*REFUSED_MEMBERS, *REFUSED_ARGUMENTS, *REFUSED_WITH_ROLE, *ADAPTED}}


@pytest.mark.parametrize("record", RECORDS, ids=lambda path: path.stem)
def test_nothing_that_a_release_offered_is_gone_or_changed(record: Path) -> None:
    found = breaks(record.read_text())
    excepted = {f"ralnode.{name}" for name in EXCEPTIONS.get(record.stem, ())}
    assert {name: why for name, why in found.items() if name not in excepted} == {}
    assert excepted <= found.keys(), "an exception is no longer needed"


@pytest.mark.parametrize(("name", "replacement"), REFUSED_MEMBERS.items())
def test_a_refused_member_names_its_replacement(name: str, replacement: str) -> None:
    owner, _, member = name.rpartition(".")
    with pytest.raises(AttributeError, match=f"use {replacement}"):
        getattr(object.__new__(resolve(f"ralnode.{owner}")), member)


@pytest.mark.parametrize("name", REFUSED_ARGUMENTS)
def test_a_refused_argument_names_its_replacement(name: str) -> None:
    argument, replacement = REFUSED_ARGUMENTS[name]
    with pytest.raises(TypeError, match=f"use {replacement}"):
        resolve(f"ralnode.{name}")(**{argument: None})


@pytest.mark.parametrize("name", REFUSED_WITH_ROLE)
def test_a_refused_role_names_what_to_implement(name: str) -> None:
    role, replacement = REFUSED_WITH_ROLE[name]
    with pytest.raises(api.PluginError) as refusal:
        check_supported(role, SimpleNamespace(put=print, fetch_blocks=lambda peer, root, keys: None))
    assert replacement in str(refusal.value)


def test_old_calls_of_changed_signatures_work() -> None:
    source = planner_views.make_source(1, 10)
    want, nodes = {source.root: api.BlockSet.of([1])}, planner_views.make_nodes([1], source.leaf_bytes)
    assert api.Plan(want, {}, b"d") == api.Plan(want=want, digest=b"d")
    assert api.Plan(want).want == want
    assert planner_views.make_view([1], [source], 1.0) == api.View(nodes[0].id, nodes, (source,))
    assert replace(nodes[0], capacity_bytes=5) == api.PlanNode(nodes[0].id, capacity_bytes=5)
    assert nodes[0].capacity_bytes == source.leaf_bytes
    assert api.Held.OWNED is api.Held("owned") is api.Held.COPY
    assert api.Content("a", 1, "", 0, 0, 3).copies == 3
    assert resolve("ralnode.dag.walk:Bounds")(1, 2, 3, 4).revisit_count == 4
    assert api.API_VERSION == 1


def test_leaves_are_found_by_key() -> None:
    leaves, (a, b, c) = LeafKeys(), (bytes([number]) * 36 for number in range(3))
    for key in (a, b, a):
        leaves.append(key, 1)
    assert [leaves.find(a), leaves.find(a, 1), leaves.find(b, 2), leaves.find(c)] == [0, 2, 1, -1]
    assert leaves.keys.fingerprints(1, 3).tolist() == [0x0101010101010101, 0]
    assert leaves.sizes_known
    leaves.append(c, None)
    assert not leaves.sizes_known


@pytest.mark.parametrize(
    ("was", "compatible", "broken"),
    [
        ("value", "def", "gone"),
        ("def a", "def a b=", "def a b"),
        ("def a", "def a * b=", "def a * b"),
        ("def a", "def a=", "async a"),
        ("def a=1", "def a=1 b=", "def a=2"),
        ("def a=", "def a= **more", "def * a="),
        ("def * a=", "def a=", "def * b="),
        ("class a b=", "class a b= c=", "class a c= b="),
        ("tuple a b", "tuple a b", "tuple a b c="),
        ("role a b", "role a", "role a b c"),
        ("error A", "error B A", "error B"),
        ("member a", "member a", "member b"),
    ],
)
def test_the_comparison_tells_additions_from_breaks(was: str, compatible: str, broken: str) -> None:
    assert is_compatible(was, compatible)
    assert not is_compatible(was, broken)


@pytest.mark.parametrize("package", [api, api.roles])
def test_every_name_that_type_checkers_see_is_exported(package) -> None:
    for module, name in re.findall(r"from (ralnode\.api\.\S+) import \w+ as (\w+)", inspect.getsource(package)):
        assert name in package.__all__
        assert getattr(package, name) == resolve(f"{module}:{name}")


def test_importing_the_api_loads_no_adapter() -> None:
    code = (
        "import sys, ralnode.api.planning, ralnode.dag.keys; print(*(m for m in sys.modules if 'ralnode.compat.' in m))"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).split() == ["ralnode.compat.api"]
