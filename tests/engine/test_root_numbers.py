"""The lookup of a root stays cheap in the largest pool."""

from ralnode.api import limits
from ralnode.engine.blockmap import root_numbers


def test_a_lookup_in_the_largest_pool_searches_less_than_a_page_of_memory():
    roots_per_bucket = limits.NAME_ROWS_MAX / (root_numbers._BUCKET_MASK + 1)
    assert roots_per_bucket * root_numbers._ENTRY.size < 4096
