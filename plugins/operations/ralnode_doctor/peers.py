"""The doctor's check of the connections to peers. It counts the peers that are online, and dials their known addresses
with this node's certificate.

Only a TLS handshake is sent. Its outcome distinguishes a wrong secret from a firewall or a stopped node.
"""

from __future__ import annotations

import json
import os
import socket
import ssl
from collections.abc import Iterator, Set
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from ralnode.api import Address, ClusterStatus, RalnodeError
from ralnode.api.checks import Finding
from ralnode.cli.text import clean, count
from ralnode.dag import cid
from ralnode.identity import secret_file
from ralnode.identity.data_dir import NODE_FILE
from ralnode.identity.identity import KEY_FILE, SECRET_BYTES, SECRET_FILE, NodeIdentity
from ralnode.identity.join_code import JoinCode
from ralnode.identity.join_source import find_join_code
from ralnode.status.joining import join_fault
from ralnode.status.machines import listed, unit_of_copies
from ralnode_doctor.finding import Target, bad, ok, warning

DIALLED_MAX: Final = 12
SECONDS: Final = 2.0
_IPV6_REMEDY: Final = '; set [node] listen_host = "::" there if that machine is on another network, or has "0.0.0.0"'


def check(target: Target) -> Iterator[Finding]:
    """Report how many peers are online, and then dial at most `DIALLED_MAX` known addresses in parallel."""
    online_ids = None
    if target.status is not None:
        online_ids = {node.id for node in target.status.nodes if node.is_me or node.liveness.is_live}
        if join_fault(target.status) is None:  # problems.py reports a node that has not joined
            yield _judge_online_peers(target.status, online_ids)
    identity = identity_of(target)
    addresses = list(dict.fromkeys(_addresses(target)))[:DIALLED_MAX]
    if identity is not None and addresses:
        with ThreadPoolExecutor(len(addresses)) as pool:
            yield from pool.map(lambda address: dial(address, identity, online_ids), addresses)


def _judge_online_peers(status: ClusterStatus, online_ids: Set[str]) -> Finding:
    """Report how many other machines are online. `online_ids` holds the ids of the online nodes."""
    unit = "node" if unit_of_copies(status.nodes) == "node" else "machine"
    others = [machine for machine in listed(status.storing_nodes) if not machine.is_me]
    if online_count := sum(any(node.id in online_ids for node in machine.nodes) for machine in others):
        return ok("peers", f"{count(online_count, f'other {unit}')} online")
    if status.is_away:
        remedy = "nothing is wrong if it is on another network. At home, check the firewalls and the other machines"
        return warning("peers", "this laptop reaches no machine that stores the pool", remedy)
    if others:
        remedy = (
            "are they running? does a firewall drop UDP (gossip_port) or TCP (transport_port) between the machines?"
        )
        if len(others) == 1:
            return warning("peers", f"the other {unit} does not answer", remedy)
        return warning("peers", f"none of the {len(others)} other {unit}s answers", remedy)
    remedy = "to add a machine: `ralnode invite` here, `ralnode join` there"
    which = "that stores" if any(node.laptop for node in status.nodes) else "in"
    return warning("peers", f"this is the only machine {which} the pool", remedy)


def identity_of(target: Target) -> NodeIdentity | None:
    """Return the identity that the node would use, without writing any file. Return None if the node has no cluster
    secret yet, or its keys cannot be read.
    """
    folder = target.config.node.data_dir
    assert folder is not None, "config.load fills it in"
    try:
        code = find_join_code(target.config.node, os.environ)
        secret = code.secret if code else secret_file.read_secret(folder / SECRET_FILE, SECRET_BYTES)
        if target.status is not None and secret is None:  # it was told on the command line, and is not written down
            secret = JoinCode.decode(target.client.command("invite")["code"]).secret
        raw = secret_file.read_secret(folder / KEY_FILE, SECRET_BYTES)
    except RalnodeError:
        return None  # disk.py reports the reason
    if secret is None:
        return None
    key = Ed25519PrivateKey.from_private_bytes(raw) if raw else Ed25519PrivateKey.generate()
    return NodeIdentity(key, secret, folder)


def _addresses(target: Target) -> Iterator[Address]:
    """Yield peers' addresses from the configuration, the join code, and the running node's status or else node.json."""
    node = target.config.node
    yield from (Address(*peer) for peer in node.known_peers)
    code = find_join_code(node, os.environ)
    yield from code.addresses if code else ()
    if target.status is not None:
        others = (each for each in target.status.nodes if not (each.is_me or each.is_away or each.is_locked))
        yield from (Address.parse(each.address) for each in others if each.address)
    elif node.data_dir is not None:
        try:
            hints = json.loads((node.data_dir / NODE_FILE).read_text()).get("hints", ())
            yield from [Address(str(host), int(port)) for host, port in hints]
        except OSError, ValueError, TypeError, AttributeError:
            return  # never run, or damaged: the node says so when it starts


def dial(address: Address, identity: NodeIdentity, online_ids: Set[str] | None, seconds: float = SECONDS) -> Finding:
    """Try a TLS handshake with one address. `online_ids` holds the ids of the nodes that gossip reports as online, and is
    None if no node runs here.
    """
    at = clean(str(address))
    ipv6 = _IPV6_REMEDY if ":" in address.host else ""
    try:
        with (
            socket.create_connection(address, seconds) as connected,
            identity.client_tls().wrap_socket(connected) as secured,
        ):
            node = cid.peer_id(identity.node_of_certificate(secured.getpeercert(True) or b""))
    except ssl.SSLCertVerificationError:
        remedy = "on a node of the right pool: ralnode invite; on the wrong one: ralnode join"
        return bad("peers", f"{at} belongs to another pool: it has another secret", remedy)
    except TimeoutError:
        remedy = "is that machine on? does its firewall let this TCP port through?"
        return warning("peers", f"no answer from {at}", remedy)
    except (ssl.SSLError, RalnodeError, ConnectionResetError) as error:
        return warning(
            "peers", f"{at} is not a ralnode node ({clean(str(error))})", f"correct the address or port{ipv6}"
        )
    except (OSError, ValueError) as error:  # ValueError: what is written there is no host name
        reason = clean(getattr(error, "strerror", None) or str(error))
        return warning("peers", f"{at} cannot be reached: {reason}", f"start that node, or correct the address{ipv6}")
    if online_ids is not None and node not in online_ids:
        remedy = "let UDP through between the two machines, both ways: the [node] gossip_port of each (9090)"
        return bad("peers", f"{at} is in this pool and answers on TCP, but not on UDP", remedy)
    return ok("peers", f"{at} is in this pool")
