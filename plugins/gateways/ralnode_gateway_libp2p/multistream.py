"""multistream-select 1.0, with which the two ends of a libp2p connection or stream agree on its protocol.

The side that opens sends a `proposal` and then calls `confirm`. The other side calls `answer`. See
https://github.com/multiformats/multistream-select
"""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from ralnode_gateway_libp2p.fields import WireError, with_length
from ralnode_gateway_libp2p.inbox import Channel, read_length
from ralnode_gateway_libp2p.limits import LINE_BYTES_MAX, PROPOSALS_MAX

_HEADER: Final = "/multistream/1.0.0"
_REFUSAL: Final = "na"


class UnsupportedProtocolError(WireError):
    """The other side does not speak this protocol."""


def proposal(protocol: str) -> bytes:
    """Return the bytes that propose a protocol. The protocol's first message may follow them at once."""
    return _line(_HEADER) + _line(protocol)


async def confirm(channel: Channel, protocol: str) -> None:
    """Read the reply to a proposal. Raises NotSpokenError if the peer refuses it, WireError for an invalid reply, and
    EndedError if the channel ends.
    """
    await _expect_header(channel)
    answer = await _read_line(channel)
    if answer == _REFUSAL:
        raise UnsupportedProtocolError(f"it does not speak {protocol}")
    if answer != protocol:
        raise WireError(f"asked for {protocol}, it answers {answer[:80]!r}")


async def answer(channel: Channel, supported: Container[str]) -> str:
    """Refuse the peer's proposals until one is in `supported`, and return that protocol. Raises WireError for bad input or
    too many proposals, and EndedError if the channel ends.
    """
    await _expect_header(channel)
    await channel.send(_line(_HEADER))
    for _ in range(PROPOSALS_MAX):
        wanted = await _read_line(channel)
        if wanted in supported:
            await channel.send(_line(wanted))
            return wanted
        await channel.send(_line(_REFUSAL))
    raise WireError(f"{PROPOSALS_MAX} proposals, and none is spoken here")


def _line(text: str) -> bytes:
    return with_length(text.encode() + b"\n")


async def _expect_header(channel: Channel) -> None:
    header = await _read_line(channel)
    if header != _HEADER:
        raise WireError(f"{header[:80]!r} instead of {_HEADER}")


async def _read_line(channel: Channel) -> str:
    line = await channel.exactly(await read_length(channel, LINE_BYTES_MAX))
    if not line.endswith(b"\n") or not line.isascii():
        raise WireError("a line without an end")
    return line[:-1].decode("ascii")
