"""The rule that a disk which enters a pool with encrypted disks is encrypted too, unless its owner gives `--no-encrypt`.

`install` and `disk add` can encrypt a new folder, so they do. `join` and `run` cannot, so they refuse. All of them apply
the rule before they write the pool's secret. A newcomer has no node yet, so it asks the members under a throwaway key,
with commands that every supported release answers.
"""

from __future__ import annotations

import os
import ssl
import sys
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from http.client import HTTPException
from pathlib import Path
from typing import Final

import typer
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from ralnode.api import Address, ClusterStatus, NodeStatus, RalnodeError, RefusedError, UnavailableError, UsageError
from ralnode.cli.confirmation import confirm
from ralnode.core.config.schema import NodeOptions
from ralnode.identity.data_dir import Standing, read_standing
from ralnode.identity.fscrypt import is_encrypted
from ralnode.identity.identity import KEY_FILE, NodeIdentity, fingerprint_of, has_used_secret, stored_secret
from ralnode.identity.join_code import JoinCode
from ralnode.protocol.answers import NodesAnswer
from ralnode.protocol.jsonable import from_jsonable
from ralnode.protocol.wire import decode_answer, encode
from ralnode.status.joining import join_fault
from ralnode.text.peer_text import likely_transport
from ralnode.util.outward import OutwardConnection

ENCRYPTS_TOO: Final = "The pool has encrypted disks, so this one is encrypted too. To leave it plain, add --no-encrypt"
NO_ANSWER: Final = (
    "No member has answered, so it is unknown whether the pool has encrypted disks. This disk is not encrypted, and "
    "whoever has it can read the pool's files. See: ralnode manual encryption"
)
PLAIN_LAPTOP: Final = (
    "This disk is not encrypted, although others in the pool are. Whoever has it gets all names and the pool's secret"
)
_REFUSED_ATTRIBUTE: Final = "user.ralnode.encrypted-pool"
"""The extended attribute of a data folder that names the pool which has refused it. A container or a service repeats a
refused start, and must not get in once the members are off. A file would keep the folder from being encrypted.
"""
_COMMAND_PATH: Final = "/ral/v1/command"
_CONNECT_SECONDS: Final = 3.0
_ANSWER_SECONDS: Final = 15.0
"""The longest silence of a member that has accepted the connection, and may be busy."""
_ANSWER_BYTES_MAX: Final = 4 * 1024 * 1024
_ADDRESSES_MAX: Final = 16


def has_encrypted_disks(nodes: Iterable[NodeStatus]) -> bool:
    """Tell whether a node that stores copies is encrypted, be it online or not."""
    return any(node.is_encrypted and node.laptop is None for node in nodes)


def is_first_join(folder: Path, code: JoinCode) -> bool:
    """Tell whether the code would bring a data folder into a pool for the first time.

    A member that gets another secret has missed a rotation, since it exchanges data with no other pool. A folder that
    cannot be read gets no secret, and the step that needs it says why.
    """
    try:
        if stored_secret(folder) == code.secret or has_used_secret(folder, code.secret):
            return False
    except RalnodeError:
        return False
    has_run = os.path.lexists(folder / KEY_FILE)
    return not has_run or read_standing(folder) in (Standing.FOUNDER, Standing.JOINING)


def check_joining(
    folder: Path, code: JoinCode, options: NodeOptions, *, may_ask: bool = True, is_laptop: bool = False
) -> str:
    """Apply the rule to a data folder that is about to get the code's secret, and return a warning or an empty string.

    Raise RefusedError if the folder would have to be encrypted, and as `confirm_plain_disk` does. `may_ask` allows a question on a terminal.
    """
    if options.no_encrypt or is_encrypted(folder) or not is_first_join(folder, code):
        return ""
    is_pool_encrypted = _was_refused(folder, code) or ask_if_encrypted(code, options)
    if is_pool_encrypted is None:
        has_agreed = not is_laptop and confirm_plain_disk(code, may_ask=may_ask)
        return "" if has_agreed else NO_ANSWER
    if not is_pool_encrypted:
        return ""
    if is_laptop:
        return PLAIN_LAPTOP
    _remember_refusal(folder, code)
    raise RefusedError(
        f"the pool has encrypted disks, but {folder} is not encrypted. Nothing was changed. To join with a new, encrypted "
        "node on an ext4 disk: sudo ralnode install --new-node --disk FOLDER --join. To join without encryption, add "
        "--no-encrypt. In the settings that is `no_encrypt = true`, and for a container RALNODE_NO_ENCRYPT=1"
    )


def confirm_plain_disk(code: JoinCode, *, may_ask: bool) -> bool:
    """Ask the owner whether to go on although no member has answered, and exit if not.

    If nobody can be asked, raise UnavailableError. Return False instead for a code without addresses, since such a
    code also starts the first machine of a new pool.
    """
    if may_ask and sys.stdin and sys.stdin.isatty() and sys.stderr.isatty():
        typer.echo(NO_ANSWER, err=True)
        confirm("join without encryption", yes=False)
        return True
    if code.addresses:
        raise UnavailableError(
            "no member has answered and accepted this join code, so it is unknown whether the pool has encrypted disks. "
            "Nothing was changed. Switch on the machine that made the code and check its firewall, or get a new code "
            "with `ralnode invite`. To join anyway, add --no-encrypt, or for a container RALNODE_NO_ENCRYPT=1"
        )
    return False


@contextmanager
def naming_the_flag(*, is_implied: bool) -> Iterator[None]:
    """Add the way out to a refusal, if the rule has asked for the encryption and not the owner."""
    try:
        yield
    except (RefusedError, UsageError) as error:
        if is_implied:
            error.add_note(ENCRYPTS_TOO)
        raise


def ask_if_encrypted(code: JoinCode, options: NodeOptions) -> bool | None:
    """Ask the code's addresses and the known peers whether the pool has encrypted disks. Return None if none answers."""
    known = [Address(*peer) for peer in options.known_peers]
    likely = [likely_transport(peer, options.gossip_port, options.transport_port) for peer in known]
    addresses = list(dict.fromkeys([*code.addresses, *likely, *known]))[:_ADDRESSES_MAX]
    if not addresses:
        return None
    stranger = NodeIdentity(Ed25519PrivateKey.generate(), code.secret, Path(tempfile.gettempdir()))
    with ThreadPoolExecutor(len(addresses)) as threads:
        answers = list(threads.map(partial(_ask_for_nodes, stranger.client_tls()), addresses))
    nodes = [node for answer in answers for node in answer]
    return has_encrypted_disks(nodes) if nodes else None


def _ask_for_nodes(tls: ssl.SSLContext, address: Address) -> Sequence[NodeStatus]:
    """Return the nodes that the member at an address knows. The result is empty if no member gives a usable answer.

    A machine that has not joined yet knows only itself, so its plain disk says nothing about the pool.
    """
    answer = _ask(tls, address, "nodes", NodesAnswer)
    nodes = answer.nodes if answer else ()
    if len(nodes) == 1 and not has_encrypted_disks(nodes):
        status = _ask(tls, address, "status", ClusterStatus)
        if status and join_fault(status):
            return ()
    return nodes


def _ask[T](tls: ssl.SSLContext, address: Address, command: str, answer_type: type[T]) -> T | None:
    connection = OutwardConnection(
        address.host, address.port, tls, connect_seconds=_CONNECT_SECONDS, silent_seconds=_ANSWER_SECONDS
    )
    try:
        with closing(connection):
            connection.send_request("POST", _COMMAND_PATH, {}, encode(command, {}))
            body = connection.getresponse().read(_ANSWER_BYTES_MAX)
        return from_jsonable(answer_type, decode_answer(body))
    except OSError, HTTPException, ValueError, RalnodeError:
        return None


def _remember_refusal(folder: Path, code: JoinCode) -> None:
    with suppress(OSError):  # the folder does not exist yet, or its file system has no such attributes
        os.setxattr(folder, _REFUSED_ATTRIBUTE, fingerprint_of(code.secret).encode())


def _was_refused(folder: Path, code: JoinCode) -> bool:
    try:
        return os.getxattr(folder, _REFUSED_ATTRIBUTE) == fingerprint_of(code.secret).encode()
    except OSError:
        return False
