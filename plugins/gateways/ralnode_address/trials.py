"""Lets a neighbour try this machine's services as a client would, since only the outside sees a firewall.

A neighbour is a peer that follows the same holder. A machine that no neighbour could try counts as fit.
"""

from __future__ import annotations

import asyncio
import errno
import struct
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import asdict
from typing import Final

from ralnode.api import LocalError, NodeId, RalnodeError, RefusedError
from ralnode.control.access import ControlAccess
from ralnode.internal.pool_drive import SMB_PORT
from ralnode.protocol.jsonable import from_jsonable
from ralnode_address.messages import TrialAnswer, TrialParams
from ralnode_address.networks import Networks
from ralnode_address.peers import send

_TRY_SECONDS: Final = 3.0
_PORTS_MAX: Final = 8
_NEIGHBOURS_MAX: Final = 3
"""The most neighbours that are asked in one round."""
_OWN_FAULTS: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_SMB2: Final = b"\xfeSMB"
_NEGOTIATE: Final = struct.pack("<4sH58x2H32x3H", _SMB2, 64, 36, 3, 0x202, 0x210, 0x300)
"""An SMB2 NEGOTIATE: a header of 64 bytes, and a request of 36 that offers three dialects. Any answer will do."""


async def ask_for_trial(node: ControlAccess, neighbours: Sequence[NodeId], params: TrialParams) -> set[int] | None:
    """Return the ports that two tries in a row found closed. The second comes from another neighbour if there is one.

    Return None if nobody could try.
    """
    closed: set[int] | None = None
    for neighbour in 2 * list(neighbours[:_NEIGHBOURS_MAX]):
        with suppress(RalnodeError):
            reply = await send(node, neighbour, "address_trial", asdict(params), 2 * _TRY_SECONDS)
            found = set(from_jsonable(TrialAnswer, reply).closed)
            if closed is not None:
                return closed & found
            if not found:
                return found
            closed = found
    return None


async def carry_out(params: TrialParams, networks: Networks) -> TrialAnswer:
    """Try a peer's services. Raises RefusedError unless its address is another machine's on the family's network."""
    if not networks.is_neighbour(params.host):
        raise RefusedError("that address is no neighbour of this machine")
    ports = params.ports
    if len(ports) > _PORTS_MAX or not all(0 < port < 2**16 for port in ports):
        raise RefusedError(f"a trial takes up to {_PORTS_MAX} TCP ports")
    results = await asyncio.gather(*(answers(params.host, port) for port in ports))
    return TrialAnswer(tuple(port for port, has_answered in zip(ports, results, strict=True) if not has_answered))


async def answers(host: str, port: int) -> bool:
    """Connect to a service. Samba must also speak, since it may be frozen or refuse the client while its node is well.

    Raises LocalError if this machine cannot try.
    """
    try:
        async with asyncio.timeout(_TRY_SECONDS):
            reader, writer = await asyncio.open_connection(host, port)
            with closing(writer):
                if port != SMB_PORT:
                    return True
                writer.write(len(_NEGOTIATE).to_bytes(4) + _NEGOTIATE)
                return (await reader.readexactly(8)).endswith(_SMB2)
    except asyncio.IncompleteReadError:
        return False
    except OSError as error:
        if error.errno in _OWN_FAULTS:
            raise LocalError(f"cannot open a connection: {error}") from error
        return False
