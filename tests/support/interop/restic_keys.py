"""Makes restic repositories whose password is cheap to check.

`restic init` chooses a cost for scrypt that takes about half a second of CPU, and every later command pays it again.
The cost is stored in the key file, so the same master key can be sealed again at a lower one. restic's design document
describes the format. Nothing else in the repository changes, and a wrong password is still refused.
"""

import base64
import functools
import hashlib
import json
import os
import subprocess
import tempfile
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

PASSWORD = "secret"
"""The password of each repository that `make_repository` makes."""
_LOW_COST = {"N": 16, "r": 1, "p": 1}


def make_repository(folder: Path) -> None:
    """Make an empty repository. All repositories of one test process have the same id, so they must share no cache."""
    for name, content in _empty_repository().items():
        if content is None:
            (folder / name).mkdir(parents=True)
        else:
            (folder / name).write_bytes(content)


@functools.cache
def _empty_repository() -> dict[Path, bytes | None]:
    """Return the content of each file of a new repository, and None for each folder, with parents first."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        variables = {"RESTIC_REPOSITORY": name, "RESTIC_PASSWORD": PASSWORD, "PATH": os.environ["PATH"]}
        subprocess.run(["restic", "--no-cache", "init"], env=variables, check=True, stdout=subprocess.DEVNULL)
        lower_key_cost(folder, PASSWORD)
        paths = [folder, *sorted(folder.rglob("*"))]
        return {path.relative_to(folder): path.read_bytes() if path.is_file() else None for path in paths}


def lower_key_cost(repository: Path, password: str) -> None:
    """Replace the only key file of a local repository with one that has the same password and master key."""
    (file,) = (repository / "keys").iterdir()
    record = json.loads(file.read_bytes())
    master_key = _unseal(base64.b64decode(record["data"]), _derive(record, password))
    record |= _LOW_COST
    record["data"] = base64.b64encode(_seal(master_key, _derive(record, password))).decode()
    content = json.dumps(record).encode()
    file.with_name(hashlib.sha256(content).hexdigest()).write_bytes(content)
    file.unlink()


def _derive(record: dict, password: str) -> bytes:
    """Return 32 bytes for AES-256, followed by the two keys of Poly1305-AES."""
    salt = base64.b64decode(record["salt"])
    return hashlib.scrypt(password.encode(), salt=salt, n=record["N"], r=record["r"], p=record["p"], maxmem=1 << 30)


def _seal(plain: bytes, key: bytes) -> bytes:
    nonce = os.urandom(16)
    encrypted = _apply_stream(plain, key, nonce)
    return nonce + encrypted + Poly1305.generate_tag(_tag_key(key, nonce), encrypted)


def _unseal(sealed: bytes, key: bytes) -> bytes:
    nonce, encrypted, tag = sealed[:16], sealed[16:-16], sealed[-16:]
    Poly1305.verify_tag(_tag_key(key, nonce), encrypted, tag)
    return _apply_stream(encrypted, key, nonce)


def _apply_stream(data: bytes, key: bytes, nonce: bytes) -> bytes:
    return Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(data)


def _tag_key(key: bytes, nonce: bytes) -> bytes:
    return key[48:] + Cipher(algorithms.AES(key[32:48]), modes.ECB()).encryptor().update(nonce)
