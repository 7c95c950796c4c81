"""Talks to fscrypt, with which Linux encrypts the contents and names of all files in a folder.

A folder's *policy* names the key that encrypts it, and can be read without that key. A folder is *locked* until root has
given the key to its file system, which forgets the key when it is unmounted. A locked folder answers that none of its
files exists, so ask `is_locked` before you conclude anything from a missing file.

The structures below are those of linux/fscrypt.h.
"""

from __future__ import annotations

import errno
import fcntl
import os
import shlex
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from ralnode.api import ConfigError, RefusedError

_SET_POLICY: Final = 0x800C6613
_GET_POLICY: Final = 0xC0096616
_ADD_KEY: Final = 0xC0506617
_GET_KEY_STATUS: Final = 0xC080661A

_POLICY: Final = struct.Struct("=4B4x16s")
"""A policy of version 2: the version, the ciphers for contents and for names, the flags, and the key's identifier."""
_POLICY_SIZE: Final = struct.Struct("=Q")
_NEW_KEY: Final = struct.Struct("=I4x32xI36x")
"""The kind of the key's name, and the size of the key that follows this structure."""
_KEY_QUESTION: Final = struct.Struct("=I4x16s104x")
_KEY_STATUS: Final = struct.Struct("=64xI60x")

_VERSION: Final = 2
_AES_256_XTS: Final = 1
_AES_256_CTS: Final = 4
_PAD_NAMES_TO_32_BYTES: Final = 3
_NAMED_BY_IDENTIFIER: Final = 2
_KEY_IS_PRESENT: Final = 2


def policy_of(folder: Path) -> bytes:
    """Return a folder's policy, or no bytes if the folder is plain or cannot be opened.

    A folder that does not exist yet has the policy that it would inherit.
    """
    nearest = next(each for each in (folder, *folder.absolute().parents) if os.path.exists(each))  # noqa: PTH110  (never raises)
    try:
        return _read_policy(nearest)
    except OSError:
        return b""


def _read_policy(folder: Path) -> bytes:
    answer = bytearray(_POLICY_SIZE.pack(_POLICY.size) + bytes(_POLICY.size))
    with _opened(folder) as descriptor:
        fcntl.ioctl(descriptor, _GET_POLICY, answer)
    return bytes(answer[_POLICY_SIZE.size :])


def is_encrypted(folder: Path) -> bool:
    return bool(policy_of(folder))


def key_identifier_of(folder: Path) -> bytes:
    """Return the identifier of an existing folder's key.

    The result is empty for a plain folder. It is also empty for a policy of version 1, which other programs manage.
    """
    policy = policy_of(folder)
    if not policy or policy[0] != _VERSION or not folder.is_dir():
        return b""
    identifier: bytes = _POLICY.unpack(policy)[-1]
    return identifier


def is_locked(folder: Path) -> bool:
    """Tell whether a folder is encrypted with a key that its file system does not have now."""
    identifier = key_identifier_of(folder)
    if not identifier:
        return False
    question = bytearray(_KEY_QUESTION.pack(_NAMED_BY_IDENTIFIER, identifier))
    try:
        with _opened(folder) as descriptor:
            fcntl.ioctl(descriptor, _GET_KEY_STATUS, question)
    except OSError:  # nothing shows that the folder's files are visible
        return True
    (status,) = _KEY_STATUS.unpack(question)
    return bool(status != _KEY_IS_PRESENT)


def describe_lock(folder: Path) -> str:
    """Return the sentences that tell the owner what to do about a locked folder."""
    return (
        f"{folder} is encrypted and locked. If its key file is on a stick, mount that. To unlock the folder: "
        f"sudo ralnode disk unlock {shlex.quote(str(folder))}. "
        "If its key is lost, see: ralnode manual encryption#if-the-key-is-lost"
    )


def refuse_if_locked(folder: Path) -> None:
    """Raise ConfigError if the folder is locked."""
    if is_locked(folder):
        raise ConfigError(describe_lock(folder))


def refuse_plain_target(target: Path, how_to_encrypt: str) -> None:
    """Raise RefusedError unless the folder that is to receive an encrypted node is encrypted too."""
    if not is_encrypted(target):
        raise RefusedError(
            f"the node is encrypted, but {target} is not. Nothing was changed. {how_to_encrypt}. "
            "To store the node without encryption, add --no-encrypt"
        )


def refuse_encrypted_target(target: Path) -> None:
    """Raise RefusedError if `--no-encrypt` cannot be honoured, because the folder that is to receive a node is encrypted."""
    if is_encrypted(target):
        raise RefusedError(
            f"{target} is encrypted. Nothing was changed. Leave --no-encrypt out, or choose another folder"
        )


def allows_encryption(folder: Path) -> bool:
    """Tell whether the file system of an existing folder has encryption turned on."""
    try:
        _read_policy(folder)
    except OSError as error:
        return error.errno == errno.ENODATA  # it could have a policy, but has none
    return True


def add_key(folder: Path, kernel_key: bytes) -> None:
    """Give a key to the folder's file system, which unlocks all its folders with that key. Raises OSError."""
    request = bytearray(_NEW_KEY.pack(_NAMED_BY_IDENTIFIER, len(kernel_key)) + kernel_key)
    with _opened(folder) as descriptor:
        fcntl.ioctl(descriptor, _ADD_KEY, request)


def set_policy(folder: Path, key_identifier: bytes) -> None:
    """Encrypt an empty folder, durably, with a key that its file system has. Raises OSError."""
    policy = _POLICY.pack(_VERSION, _AES_256_XTS, _AES_256_CTS, _PAD_NAMES_TO_32_BYTES, key_identifier)
    with _opened(folder) as descriptor:
        fcntl.ioctl(descriptor, _SET_POLICY, policy)
        os.fsync(descriptor)


@contextmanager
def _opened(folder: Path) -> Iterator[int]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
