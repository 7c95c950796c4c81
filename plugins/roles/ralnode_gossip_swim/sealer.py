"""`Sealer` encrypts outgoing gossip packets and opens incoming ones. It uses AES-256-GCM with a key for each sender and
boot, a counter as nonce, and a replay window.

The header is authenticated and has 53 bytes: version (1), cluster tag (4), sender id (32), boot number (8), salt (4)
and count (4). The receiver's id is authenticated too but not sent, so a recorded packet cannot be replayed to another
node. The salt is random for each start. If a cloned disk makes two nodes run with one key and boot number, their nonces
still differ, and receivers notice the clone.
"""

from __future__ import annotations

import struct
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol, TypeAlias

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ralnode.api import Identity, NodeId
from ralnode.api.buckets import Buckets
from ralnode.api.limits import DATAGRAM_BYTES_MAX
from ralnode.util.bounded import drop_oldest
from ralnode_gossip_swim.options import COUNT_PER_SESSION_MAX, SESSIONS_MAX, SwimOptions

_VERSION: Final = 1
_HEADER: Final = struct.Struct(">B4s32sQ4sI")
_TAG_BYTES: Final = 16
_WINDOW: Final = 64
_WINDOW_MASK: Final = (1 << _WINDOW) - 1
BODY_BYTES_MAX: Final = DATAGRAM_BYTES_MAX - _HEADER.size - _TAG_BYTES


class Cipher(Protocol):
    """An AEAD cipher for one sender's packets of one boot. `nonce` has 12 bytes, and `bound` is the associated data."""

    def seal(self, nonce: bytes, body: bytes, bound: bytes) -> bytes: ...

    def open(self, nonce: bytes, sealed: bytes, bound: bytes) -> bytes | None:
        """Return the plain text, or None if authentication fails."""
        ...


CipherMaker: TypeAlias = Callable[[Identity, NodeId, int], Cipher]
"""A function that makes the cipher for an identity, a sender and a boot number."""


class AesGcm:
    """The production cipher. Its key is HKDF(cluster secret, "gossip-v1", sender ‖ boot)."""

    __slots__ = ("_aead",)

    def __init__(self, identity: Identity, sender: NodeId, boot: int) -> None:
        self._aead = AESGCM(identity.derive("gossip-v1", sender + boot.to_bytes(8, "big")))

    def seal(self, nonce: bytes, body: bytes, bound: bytes) -> bytes:
        return self._aead.encrypt(nonce, body, bound)

    def open(self, nonce: bytes, sealed: bytes, bound: bytes) -> bytes | None:
        try:
            return self._aead.decrypt(nonce, sealed, bound)
        except InvalidTag:
            return None


class Opened(NamedTuple):
    sender: NodeId
    boot: int
    body: bytes


@dataclass(slots=True)
class _Session:
    """The cipher and replay window for one sender's present boot. Bit i of `seen` is set if packet `top - i` has
    arrived.
    """

    boot: int
    salt: bytes
    cipher: Cipher
    top: int = -1
    seen: int = 0

    def is_new(self, count: int) -> bool:
        behind = self.top - count
        return behind < 0 or (behind < _WINDOW and not self.seen >> behind & 1)

    def note(self, count: int) -> None:
        if count > self.top:
            # The window slides up to the new packet. `min` keeps a huge jump from building a huge number.
            self.seen = (self.seen << min(count - self.top, _WINDOW) | 1) & _WINDOW_MASK
            self.top = count
        else:
            self.seen |= 1 << (self.top - count)


class Sealer:
    """Seals this node's packets, and keeps a session for each sender."""

    def __init__(
        self, identity: Identity, options: SwimOptions, make_cipher: CipherMaker, counters: Counter[str]
    ) -> None:
        self._identity = identity
        self._make_cipher = make_cipher
        self._counters = counters
        self._tag = identity.derive("gossip-tag-v1", length=4)
        self._hosts = Buckets(options.packets_per_second_per_host, options.packets_burst_per_host)
        self._strangers = Buckets(options.strangers_per_second, options.strangers_per_second)
        self._sessions: dict[NodeId, _Session] = {}
        self._salt = b""
        self._boot = 0
        self._count = 0

    def begin(self, boot: int, salt: bytes) -> None:
        """Seal with the key of this boot number from now on. A node must never use the same boot number and salt
        twice.
        """
        self._boot, self._salt, self._count = boot, salt, 0
        self._cipher = self._make_cipher(self._identity, self._identity.id, boot)

    @property
    def needs_rekey(self) -> bool:
        """Tell whether the packet counter is nearly exhausted, so that `begin` must be called again."""
        return self._count > COUNT_PER_SESSION_MAX - 1_000_000

    def seal(self, body: bytes, receiver: NodeId) -> bytes:
        self._count += 1
        header = _HEADER.pack(_VERSION, self._tag, self._identity.id, self._boot, self._salt, self._count)
        return header + self._cipher.seal(_nonce(header), body, header + receiver)

    def open(self, data: bytes, host: str, now_seconds: float) -> Opened | None:
        """Decrypt a packet. Return None, and count the reason, unless it is a fresh packet from a member of this
        cluster. A refused packet creates no session.
        """
        session = self._screen(data, host, now_seconds)
        if not isinstance(session, _Session):
            self._counters[session] += 1
            return None
        header = data[: _HEADER.size]
        _, _, sender, boot, salt, count = _HEADER.unpack(header)
        body = session.cipher.open(_nonce(header), data[_HEADER.size :], header + self._identity.id)
        reason = "dropped_forged" if body is None else self._check_origin(session, sender, salt)
        if body is None or reason:
            self._counters[reason] += 1
            return None
        session.note(count)
        self._keep(sender, session)
        return Opened(sender, boot, body)

    def forget(self, sender: NodeId) -> None:
        self._sessions.pop(sender, None)

    def _screen(self, data: bytes, host: str, now_seconds: float) -> _Session | str:
        """Make the cheap checks that precede decryption. Return the session to try, or the name of the counter for the
        refusal.
        """
        if not _HEADER.size + _TAG_BYTES <= len(data) <= DATAGRAM_BYTES_MAX:
            return "dropped_wrong_size"
        version, tag, sender, boot, salt, count = _HEADER.unpack_from(data)
        if version != _VERSION or tag != self._tag:
            return "dropped_foreign"
        if not self._hosts.take(host, now_seconds):
            return "dropped_flooding"
        session = self._sessions.get(sender)
        if session is not None and boot < session.boot:
            return "dropped_old_boot"
        if session is not None and boot == session.boot:
            return session if salt != session.salt or session.is_new(count) else "dropped_replayed"
        if not self._strangers.take("", now_seconds):
            return "dropped_flooding"
        return _Session(boot, salt, self._make_cipher(self._identity, sender, boot))

    def _check_origin(self, session: _Session, sender: NodeId, salt: bytes) -> str:
        """Return the name of the counter for an authentic packet that is this node's own or a clone's, or "" to accept
        it.
        """
        if sender == self._identity.id:
            is_echo = session.boot == self._boot and salt == self._salt
            return "dropped_own_echo" if is_echo else "cloned_key"
        return "cloned_key" if salt != session.salt else ""

    def _keep(self, sender: NodeId, session: _Session) -> None:
        if self._sessions.get(sender) is session:
            return
        drop_oldest(self._sessions, SESSIONS_MAX - 1)
        self._sessions[sender] = session


def _nonce(header: bytes) -> bytes:
    """Return the 12-byte nonce: four zeros, then the header's salt and count."""
    return b"\0\0\0\0" + header[-8:]
