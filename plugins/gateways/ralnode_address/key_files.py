"""Keeps the authority's key and this machine's leaf in the data folder, and renews the leaf.

The files end in `.pem`, which backups leave out. `keep` and `refresh` block.
"""

from __future__ import annotations

import ssl
from datetime import datetime
from pathlib import Path
from typing import Final

from cryptography import x509

from ralnode.api import LocalError
from ralnode.api.files import atomic_write, read_private
from ralnode.api.serve import load_tls
from ralnode_address.authority import CertifiedKey, make_leaf, needs_renewal, pem_of
from ralnode_address.record import AddressRecord

AUTHORITY_FILE: Final = "https-authority.pem"
LEAF_FILE: Final = "https-certificate.pem"
_FILE_BYTES_MAX: Final = 16 * 1024


class KeyFiles:
    """The keys that this machine has for the pool's current root."""

    def __init__(self, folder: Path) -> None:
        self._authority_path, self._leaf_path = folder / AUTHORITY_FILE, folder / LEAF_FILE
        self._root: x509.Certificate | None = None
        self._leaf: CertifiedKey | None = None
        self.intermediate: CertifiedKey | None = None
        self.tls: ssl.SSLContext | None = None

    def keep(self, intermediate: CertifiedKey) -> None:
        """Store the authority's key durably, for the next `refresh`. Raises LocalError."""
        try:
            atomic_write(self._authority_path, intermediate.pem)
        except OSError as error:
            raise LocalError(f"cannot write {self._authority_path}: {error.strerror}") from error

    def has_fresh_leaf(self, now: datetime | None) -> bool:
        """Tell whether a leaf is loaded and needs no renewal. `now` is None while the clock is wrong."""
        if self._leaf is None:
            return False
        return now is None or not needs_renewal(self._leaf.certificate, now)

    def refresh(self, record: AddressRecord, now: datetime | None) -> None:
        """Load, renew or delete the keys as the record demands. `now` is None while the clock is wrong, and nothing is
        issued then. Raises OSError or RalnodeError; a leaf whose renewal fails stays in use.
        """
        if record.root != self._root:
            self._root, self._leaf, self.intermediate, self.tls = record.root, None, None, None
        if record.is_https_disabled:
            self._authority_path.unlink(missing_ok=True)
            self._leaf_path.unlink(missing_ok=True)
        if record.root and not self.intermediate:
            self.intermediate = CertifiedKey.parse(_read(self._authority_path), record.root)
        if not self.intermediate:
            return
        chain = pem_of(self.intermediate.certificate)
        if not self._leaf:
            pem = _read(self._leaf_path)
            stored = CertifiedKey.parse(pem, self.intermediate.certificate)
            if stored and pem == stored.pem + chain:
                self._leaf, self.tls = stored, load_tls(self._leaf_path)
        if now and (not self._leaf or needs_renewal(self._leaf.certificate, now)):
            leaf = make_leaf(record.name, self.intermediate, now)
            atomic_write(self._leaf_path, leaf.pem + chain)
            self._leaf, self.tls = leaf, load_tls(self._leaf_path)


def _read(path: Path) -> bytes:
    return read_private(path, _FILE_BYTES_MAX) or b""
