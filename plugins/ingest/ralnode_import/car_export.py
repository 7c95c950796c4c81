"""This module streams DAGs of the pool as a CARv1 file, in bounded memory, for `ralnode export`. Blocks come depth
first, and once for each DAG. In a DAG of more than a million blocks, a block is repeated for every link to it.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from ralnode.api import NodeApi, UnavailableError
from ralnode.dag import cid
from ralnode.dag.car import encode_header, section_prefix
from ralnode.dag.carplan import DISTINCT_BLOCKS_MAX, plan_car
from ralnode.dag.drive import stream
from ralnode.dag.errors import DagError
from ralnode.dag.trustless import Format, GatewayRequest


async def car_of(node: NodeApi, roots: Sequence[bytes]) -> AsyncIterator[bytes]:
    """Yield the bytes of a CAR file with these roots, one DAG after the other. Raises UnavailableError if no live node
    has some block.
    """
    yield encode_header(roots)
    for root in roots:
        source = node.find(root)
        is_huge = source is not None and source.leaf_count + source.interior_count > DISTINCT_BLOCKS_MAX
        async for piece in _dag_sections(node, GatewayRequest(root, [], Format.CAR, allows_duplicates=is_huge)):
            yield piece


async def _dag_sections(node: NodeApi, request: GatewayRequest) -> AsyncIterator[bytes]:
    """Yield the CAR sections of one DAG, one for each block."""

    async def get(keys: Sequence[bytes]) -> Sequence[bytes]:
        return await node.blocks([cid.to_key(key) for key in keys], root=request.cid)

    try:
        async for step in stream(plan_car(request), get):
            for key, data in step.blocks:
                yield section_prefix(key, len(data)) + data
    except (DagError, UnavailableError) as error:
        raise UnavailableError(f"cannot export {cid.to_text(request.cid)}: {error}") from error
