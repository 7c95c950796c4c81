"""The checksums and part boundaries of a file that was uploaded in parts. The module does no IO.

`uploads.py` uses it to combine the parts' checksums and to record the parts in the file's facts. `objects.py` reads
those records to serve a single part. A COMPOSITE checksum is a hash of the parts' digests, and a FULL_OBJECT checksum
is the CRC of the whole content.
"""

from __future__ import annotations

import base64
import itertools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from ralnode.api import Item, Staged
from ralnode.api.httprange import Span
from ralnode_gateway_s3.checksums import ALGORITHMS, CRCS, PREFIX, algorithm_of, encoded
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.facts import PART_CHECKSUMS, PART_SIZES

_COMPOSITE: Final = "COMPOSITE"
_FULL: Final = "FULL_OBJECT"
_CHECKSUMS_BYTES_MAX: Final = 1024
"""The room for all part checksums of a file as text, enough for 113 CRC32 or 22 SHA-256 values. If they need more, none
is recorded.
"""


@dataclass(frozen=True, slots=True)
class Part:
    """One received part of a multipart upload."""

    staged: Staged
    checksums: Mapping[str, str]
    """The part's checksums, as headers."""


@dataclass(frozen=True, slots=True)
class ChecksumScheme:
    """The algorithm and type of checksum that the client chose for an upload. A field is empty if the client did not
    choose.
    """

    algorithm: str
    kind: str

    @classmethod
    def of(cls, headers: Mapping[str, str]) -> ChecksumScheme:
        """Read the choice from the headers. Raises S3Error if the type does not suit the algorithm."""
        found = cls(algorithm_of(headers), headers.get(f"{PREFIX}type", "").upper())
        if found.kind and found.kind not in _kinds(found.algorithm):
            raise S3Error("InvalidRequest", f"This checksum type needs another {PREFIX}algorithm. Nothing was changed")
        return found

    def checked(self, parts: Sequence[Part], headers: Mapping[str, str]) -> dict[str, str]:
        """Return the whole file's checksums as headers. Raises S3Error if they cannot be computed or differ from those
        in the completing request.
        """
        kind = headers.get(f"{PREFIX}type", "").upper() or self.kind
        if self.kind not in ("", kind):
            raise S3Error("BadDigest", f"The upload began with the checksum type {self.kind}. Nothing was changed")
        found = {}
        for name in ALGORITHMS:
            sent = headers.get(PREFIX + name)
            if not sent and name != self.algorithm:
                continue
            kinds = [each for each in _kinds(name) if kind in ("", each)]
            if not kinds or not all(PREFIX + name in part.checksums for part in parts):
                raise S3Error(
                    "InvalidRequest",
                    f"The file's {name} cannot be checked: name algorithm and type when the upload begins. Nothing was changed",
                )
            sums = (_joined(name, each, parts) for each in kinds)
            # minio-go leaves out the number of parts.
            right = next((each for each in sums if not sent or sent in (each, each.partition("-")[0])), None)
            if right is None:
                raise S3Error("BadDigest", f"The parts together have another {name}. Nothing was changed")
            found[PREFIX + name] = right
        return found


def _kinds(algorithm: str) -> tuple[str, ...]:
    """Return the types that S3 defines for an algorithm, the default first."""
    if algorithm == "crc64nvme":
        return (_FULL,)
    return (_COMPOSITE, _FULL) if algorithm in CRCS else (_COMPOSITE,) if algorithm else ()


def _joined(algorithm: str, kind: str, parts: Sequence[Part]) -> str:
    digests = [base64.b64decode(part.checksums[PREFIX + algorithm]) for part in parts]
    if kind == _COMPOSITE:
        total = ALGORITHMS[algorithm]()
        total.update(b"".join(digests))
        return f"{encoded(total.digest())}-{len(parts)}"
    crc = CRCS[algorithm]()
    for digest, part in zip(digests, parts, strict=True):
        crc.append(digest, part.staged.size_bytes)
    return encoded(crc.digest())


def recorded(parts: Sequence[Part], algorithm: str) -> dict[str, str]:
    """Return the metadata entries that describe a file's parts: the run-length encoded sizes, such as
    `8388608*3,1000*1`, and the algorithm followed by the checksums.
    """
    runs = itertools.groupby(part.staged.size_bytes for part in parts)
    found = {PART_SIZES: ",".join(f"{size}*{len(list(run))}" for size, run in runs)}
    if algorithm:
        sums = " ".join(part.checksums[PREFIX + algorithm] for part in parts)
        found |= {PART_CHECKSUMS: f"{algorithm} {sums}"} if len(sums) <= _CHECKSUMS_BYTES_MAX else {}
    return found


def part_checksums(item: Item, number: int) -> dict[str, str]:
    """Return the checksum of a part as a header, if it was recorded. Parts count from 1."""
    words = item.facts.meta.get(PART_CHECKSUMS, "").split()
    return {PREFIX + words[0]: words[number]} if number < len(words) else {}


def part_spans(item: Item) -> list[Span]:
    """Return the byte span of each part. The list is empty if the file was uploaded whole, or its parts were not
    recorded.
    """
    text = item.facts.meta.get(PART_SIZES, "")
    runs = [run.partition("*") for run in text.split(",") if run]
    ends = list(itertools.accumulate(int(size) for size, _, count in runs for _ in range(int(count))))
    if not ends or ends[-1] != item.size_bytes:
        return []
    return [Span(*pair) for pair in itertools.pairwise([0, *ends])]
