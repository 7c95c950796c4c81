"""A block counts as needed until every transaction that added it has removed it."""

import numpy as np

from ralnode.files.write.commit import UncommittedBlocks


def test_a_block_is_needed_until_the_last_transaction_with_it_has_ended():
    blocks, keys = UncommittedBlocks(), np.array([1, 2**63 + 2], np.uint64)
    blocks.add(keys)
    blocks.add(keys[[1, 1]])
    blocks.remove(keys)
    assert blocks.are_needed(keys).tolist() == [False, True]
    blocks.remove(keys[[1, 1]])
    assert not blocks.are_needed(keys).any()
