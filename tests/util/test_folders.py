"""The rule that decides whether a path lies in a folder."""

from itertools import product

import pytest

from ralnode.util.folders import is_below, is_within

NAMES = ("a", "ab", "a b", "A", "\u00e4", "a\u0308")
PATHS = [names for depth in range(4) for names in product(NAMES, repeat=depth)]


@pytest.mark.parametrize("spell", [str, str.encode], ids=["text", "bytes"])
def test_a_path_lies_in_a_folder_only_if_it_begins_with_all_its_names(spell):
    for path, folder in product(PATHS, repeat=2):
        begins_alike = path[: len(folder)] == folder
        spelled = spell("/".join(path)), spell("/".join(folder))
        assert is_within(*spelled) == begins_alike, spelled
        assert is_below(*spelled) == (begins_alike and path != folder), spelled


def test_a_prefix_of_keys_is_below_its_folder_only_with_the_slash():
    assert is_below("bucket/photos/", "bucket/photos")
    assert not is_below("bucket/photos", "bucket/photos")
