"""Passes the users' NT hashes from root on this machine to root on another, for `ralnode smb send-passwords`.

Any member can take any name, and can write any machine's key into the pool. Root therefore confirms the key itself, by
the fingerprint that the other machine computes from its private half.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from ralnode.access import nt_hashes
from ralnode.api import NotFoundError, RefusedError, UsageError
from ralnode.util.phrases import listed
from ralnode_smb.messages import Server, SmbAccount, SmbAccounts


def refuse_if_lacking(own: SmbAccounts) -> None:
    """Raise RefusedError if this machine has no password to send, as when the command is typed on the new machine."""
    if own.accounts and own.other_machines and not any(user.sealed_hash for user in own.accounts):
        raise RefusedError(
            "this machine has none of the SMB passwords. Nothing was changed. "
            f"Run this on {listed(own.other_machines, 'or')}, if `sudo ralnode smb list` there shows the users"
        )


def find_recipient(servers: Sequence[Server], word: str) -> Server:
    """Find a machine by its key's fingerprint or by its name. No name can stand in for a fingerprint."""
    if nt_hashes.is_fingerprint(word):
        found = [each for each in servers if nt_hashes.fingerprint_of(each.public_key) == word]
    else:
        found = [each for each in servers if each.name == word]
    if not found:
        raise NotFoundError(
            f"{word[:80]!r} is no other machine that serves SMB. Nothing was changed. "
            "Look for a typing mistake, and run this on a machine that has the passwords. "
            "`sudo ralnode smb enable` on the machine that lacks them prints the command"
        )
    if len({each.public_key for each in found}) > 1:
        raise UsageError(
            f"{len(found)} machines are called {word[:80]!r}. Nothing was changed. "
            "Use the command that `sudo ralnode smb list` prints on the right one"
        )
    return found[0]


def reseal(accounts: Sequence[SmbAccount], private_key: str, public_key: str) -> list[SmbAccount]:
    """Return the users whose current hash opens with `private_key`, each with that hash sealed to `public_key`."""
    resealed = []
    for user in accounts:
        with suppress(ValueError):
            opened = nt_hashes.unseal(private_key, user.sealed_hash, user.id, user.password_digest)
            sealed = nt_hashes.seal_hash(public_key, opened, user.id, user.password_digest)
            resealed.append(replace(user, sealed_hash=sealed))
    return resealed
