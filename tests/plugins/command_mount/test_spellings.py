"""The search for other spellings finds what a scan of all names finds, in a few steps."""

import sys
import unicodedata
from bisect import bisect_left

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ralnode_command_mount.spellings import find_spellings, fold

NAMES = st.text("aAäÄ\u0308\u0323kK\u212aßs .0한\u1112\u1161\u11ab\U0010ffff", min_size=1, max_size=4)


def search(name, keys):
    """Return the spellings among sorted keys, and the number of steps."""
    starts = []

    def seek(start):
        starts.append(start)
        index = bisect_left(keys, start)
        return keys[index] if index < len(keys) else None

    return set(find_spellings(name, seek)), len(starts)


def respellings(name):
    cases = {name, name.upper(), name.lower()}
    return cases | {unicodedata.normalize(form, each) for form in ("NFC", "NFD") for each in cases}


@pytest.mark.parametrize(("one", "other"), [("Ärger", "a\u0308RGER"), ("λόγος", "ΛΌΓΟΣ"), ("Файл", "фАЙЛ")])
def test_case_and_normalisation_make_no_difference(one, other):
    assert fold(one) == fold(other)


@pytest.mark.parametrize(("one", "other"), [("Maße", "Masse"), ("Bär", "Bar"), ("k\u0131r", "kir"), ("x²", "x2")])
def test_different_words_stay_different(one, other):
    assert fold(one) != fold(other)


@pytest.mark.slow
@given(NAMES, st.lists(NAMES), st.sampled_from(["", "/below"]))
def test_the_search_agrees_with_a_scan(name, others, ending):
    names = {*others, *respellings(name), *(name + each for each in others)}
    keys = sorted(each + ending for each in names)
    assert search(name, keys)[0] == {each for each in names if fold(each) == fold(name)}


@pytest.mark.slow
def test_every_character_is_found_by_its_folded_form():
    for each in map(chr, range(sys.maxunicode + 1)):
        if unicodedata.category(each)[0] != "C" and fold(each) != each:
            assert search(fold(each), [" ", each])[0] == {each}


@pytest.mark.parametrize("name_of", ["IMG_{:05}.jpg".format, lambda number: chr(0x4E00 + number), "img/{}".format])
def test_the_search_reads_few_of_many_keys(name_of):
    keys = sorted(map(name_of, range(20_000)))
    wanted = name_of(12_345).partition("/")[0]
    found, step_count = search(wanted.swapcase(), keys)
    assert found == {wanted}
    assert step_count < 20
