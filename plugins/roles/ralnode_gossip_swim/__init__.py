"""The default gossip plugin, which tracks membership with the SWIM protocol and its Lifeguard extensions, over
encrypted datagrams. This module registers the provider; `Swim` in machine.py is the place to start reading.
ralnode/docs/format.md describes the packets.
"""

from ralnode.api import Gossip, Provider, hookimpl
from ralnode_gossip_swim.machine import Swim
from ralnode_gossip_swim.options import SwimOptions
from ralnode_gossip_swim.sealer import AesGcm, Cipher, CipherMaker

__all__ = ["AesGcm", "Cipher", "CipherMaker", "Swim", "SwimOptions", "provide_gossip"]


@hookimpl
def provide_gossip() -> Provider[Gossip]:
    return Provider("swim", Swim, SwimOptions, "SWIM with suspicion and Lifeguard, encrypted UDP")
