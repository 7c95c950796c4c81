"""Computes the SHA-256 of several buffers at once, which is faster on a processor without SHA instructions.

The optional library of sha256_lanes.c hashes eight buffers side by side, each in one *lane* of a vector register. At its
first use, the library is checked against hashlib and timed beside it. hashlib does all the work if the library is
missing, wrong, or not clearly faster.
"""

from __future__ import annotations

import ctypes
import hashlib
import time
from collections.abc import Callable, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

LANE_COUNT: Final = 8
"""The number of buffers that a caller should gather."""
LIBRARY: Final = Path(__file__).with_name("libsha256_lanes.so.1")
VARIANTS: Final = {"avx512": "AVX-512", "avx2": "AVX2"}
"""The suffix of each variant's functions with its display name, the fastest variant first."""
_DIGEST_BYTES: Final = 32
_BUFFER_BYTES_MIN: Final = 16 * 1024
"""The smallest buffer that is worth a call of the library."""
_COST_MAX: Final = LANE_COUNT - 1
"""The highest `Lanes.cost` at which the library is used. A processor with SHA instructions usually lies far above it."""
_TIMING_ROUNDS: Final = 5

HashAll: TypeAlias = Callable[[Sequence[bytes]], list[bytes]]


class Lanes(NamedTuple):
    """A variant of the library that is correct and fast on this processor."""

    name: str
    hash_all: HashAll
    cost: float
    """The time of one call, as a multiple of the time that hashlib takes for the longest of its buffers."""


def sha256_all(buffers: Sequence[bytes]) -> list[bytes]:
    """Return the SHA-256 digest of each buffer. This blocks, and releases the GIL."""
    large = [at for at, buffer in enumerate(buffers) if len(buffer) >= _BUFFER_BYTES_MIN]
    lanes = chosen_lanes() if len(large) > 1 else None
    digests: dict[int, bytes] = {}
    if lanes is not None:
        large.sort(key=lambda at: len(buffers[at]), reverse=True)
        while large:
            positions = large[:LANE_COUNT]
            group = [buffers[at] for at in positions]
            if sum(map(len, group)) > lanes.cost * len(group[0]):
                digests.update(zip(positions, lanes.hash_all(group), strict=True))
                del large[:LANE_COUNT]
            else:
                del large[0]  # most lanes would idle beside the longest buffer, so hashlib takes it
    return [digests.get(at) or hashlib.sha256(buffer).digest() for at, buffer in enumerate(buffers)]


def implementation_name() -> str:
    """Name the code that hashes large blocks on this machine."""
    lanes = chosen_lanes()
    return "hashlib" if lanes is None else f"{LANE_COUNT} lanes of {lanes.name}"


@cache
def chosen_lanes() -> Lanes | None:
    """Return the fastest usable variant of the library, or None if hashlib should do all the work."""
    probes = [bytes([lane]) * (_BUFFER_BYTES_MIN + 9 * lane) for lane in range(LANE_COUNT)]
    for variant, name in VARIANTS.items():
        hash_all = load_variant(LIBRARY, variant)
        if hash_all is None or hash_all(probes) != _hash_singly(probes):
            continue
        cost = LANE_COUNT * _best_seconds(hash_all, probes) / _best_seconds(_hash_singly, probes)
        if cost <= _COST_MAX:
            return Lanes(name, hash_all, cost)
    return None


def load_variant(path: Path, variant: str) -> HashAll | None:
    """Return a function that hashes up to eight buffers, or None if the library is missing or this processor cannot run
    the variant.
    """
    try:
        library = ctypes.CDLL(str(path))
        is_supported = library[f"has_{variant}"]()
        function = library[f"sha256_{variant}"]
    except (OSError, AttributeError):
        return None
    function.argtypes = (ctypes.c_void_p, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_void_p)
    function.restype = None
    return partial(_call, function) if is_supported else None


def _call(function: Callable[..., None], buffers: Sequence[bytes]) -> list[bytes]:
    contents = [bytes(buffer) for buffer in buffers]  # this copies only the buffers of other types
    pointers = (ctypes.c_char_p * LANE_COUNT)(*contents)
    sizes = (ctypes.c_size_t * LANE_COUNT)(*map(len, contents))
    output = ctypes.create_string_buffer(_DIGEST_BYTES * LANE_COUNT)
    function(pointers, sizes, len(contents), output)
    return [output.raw[_DIGEST_BYTES * lane : _DIGEST_BYTES * (lane + 1)] for lane in range(len(contents))]


def _hash_singly(buffers: Sequence[bytes]) -> list[bytes]:
    return [hashlib.sha256(buffer).digest() for buffer in buffers]


def _best_seconds(hash_all: HashAll, buffers: Sequence[bytes]) -> float:
    """Return the least CPU time of several runs, so that other work on the machine does not distort it."""
    durations = []
    for _ in range(_TIMING_ROUNDS):
        began = time.thread_time()
        hash_all(buffers)
        durations.append(time.thread_time() - began)
    return max(min(durations), 1e-9)  # some sandboxes have a coarse clock
