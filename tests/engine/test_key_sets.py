"""Sets of keys, against Python's own."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ralnode.engine.blockmap.key_sets import distinct, overlap, union, within

some = st.lists(st.integers(0, 9))


def keys(numbers: list[int]) -> np.ndarray:
    return np.array(numbers, np.uint64)


@pytest.mark.slow
@given(some, some)
def test_they_are_sets(one: list[int], other: list[int]) -> None:
    those = distinct(keys(other))
    assert those.tolist() == sorted(set(other))
    assert within(keys(one), those).tolist() == [key in other for key in one]
    assert union(keys(one), keys(other)).tolist() == sorted({*one, *other})
    assert overlap(distinct(keys(one)), those) is bool(set(one) & set(other))
