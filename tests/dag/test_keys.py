from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ralnode.api.limits import BLOCK_BYTES_MAX
from ralnode.dag import cid as cids
from ralnode.dag.keys import KeyList, LeafKeys

LONG = b"\x01\x55\x13\x40" + bytes(range(64))


def key(number: int) -> bytes:
    return cids.make(cids.RAW, b"%d" % number)


@pytest.mark.slow
@given(st.lists(st.one_of(st.integers(0, 5), st.just(-1)), max_size=30))
def test_packed_list_is_a_list_of_keys(numbers: list[int]) -> None:
    plain = [LONG if number < 0 else key(number) for number in numbers]
    packed = KeyList()
    for each in plain:
        packed.append(each)
    assert (list(packed), len(packed), packed[2:7]) == (plain, len(plain), plain[2:7])
    assert packed.short_keys().tolist() == cids.short_keys(plain).tolist()


def test_packed_keys_may_follow_longer_ones() -> None:
    packed = KeyList()
    packed.extend_packed(key(1) + key(2))
    packed.append(LONG)
    packed.extend_packed(key(3) + key(4))
    assert list(packed) == [key(1), key(2), LONG, key(3), key(4)]
    assert packed[-1] == key(4)
    with pytest.raises(IndexError):
        packed[5]


def test_sizes_that_no_block_can_have_are_unknown() -> None:
    leaves = LeafKeys()
    for size in (0, 5, BLOCK_BYTES_MAX, BLOCK_BYTES_MAX + 1, -1, None, 1 << 40):
        leaves.append(key(1), size)
    leaves.extend_packed(key(2) * 3, np.array([7, -5, 1 << 40], np.int64))
    sizes = [leaves.size(index) for index in range(len(leaves))]
    assert sizes == [0, 5, BLOCK_BYTES_MAX, None, None, None, None, 7, None, None]
    assert leaves.total_bytes == BLOCK_BYTES_MAX + 12
