"""The encodings in a row's columns, against literal values: they are on disk and on the wire, so they never change."""

import sqlite3
from contextlib import closing

import pytest

from ralnode.namespace.model import encodings
from ralnode.namespace.model.rows import Content, Dot, Kind, Row

ENDED = 1_800_000_000_000
LIVE = 4_611_686_018_427_387_904


def evaluate(expression: str, ended: int, until: int) -> int:
    with closing(sqlite3.connect(":memory:")) as db:
        row = "(SELECT ? AS ended, ? AS until)"
        return db.execute(f"SELECT {expression} FROM {row} r", (ended, until)).fetchone()[0]


@pytest.mark.parametrize(
    ("ended", "until", "kept_until", "flags"),
    [
        (LIVE, LIVE, LIVE, ""),
        (ENDED, 1_802_592_000_000, 1_802_592_000_000, "plain"),
        (ENDED, 33_338_592_000_000, 1_802_592_000_000, "held plain"),
        (ENDED, 1_802_592_000_001, 1_802_592_000_001, "rewritten"),
        (ENDED, 33_338_592_000_001, 1_802_592_000_001, "held rewritten"),
        (ENDED, 1_800_086_400_002, 1_800_086_400_002, "intermediate"),
        (ENDED, 33_336_086_400_002, 1_800_086_400_002, "held intermediate"),
    ],
)
def test_python_and_sql_decode_stored_timestamps_alike(ended: int, until: int, kept_until: int, flags: str) -> None:
    row = Row(Dot(b"w" * 36, 1), "a", Content(Kind.FILE), b"", 1, ended, until)
    assert (row.is_held, row.kept_until) == ("held" in flags, kept_until)
    assert row.is_intermediate == ("intermediate" in flags)
    assert row.was_rewritten == ("rewritten" in flags or "intermediate" in flags)
    for flag, condition in (
        ("held", encodings.HELD),
        ("held", encodings.HELD_UNINDEXED),
        ("rewritten", encodings.REWRITTEN),
        ("plain", encodings.ENDED_PLAINLY),
    ):
        assert evaluate(condition, ended, until) == (flag in flags)
    assert ended == LIVE or evaluate(f"until - {encodings.HOLD_OFFSET}", ended, until) == kept_until


def test_flags_are_encoded_as_offsets_of_the_expiry_date() -> None:
    assert encodings.until_offset_ms(is_held=False) == 0
    assert encodings.until_offset_ms(is_held=False, is_rewritten=True) == 1
    assert encodings.until_offset_ms(is_held=True, is_rewritten=True) == 31_536_000_000_001


def test_eviction_and_conflict_copies_share_one_column() -> None:
    blank = "root = x'', size = 0, dag = 0, leaves = 0, leaf_bytes = 0, interiors = 0, interior_bytes = 0"
    assert [blank, f"{blank}, beside = 1"] == [encodings.BLANK, encodings.EVICT]
    assert encodings.FLAG_CONFLICT_COPY == "beside = 1"


def test_hidden_rows_keep_their_paths() -> None:
    kinds = ("KEYS", "LINKS", "LINK_MOVES", "SETTINGS", "POLICIES", "HIDE_MARKERS", "ADDED", "REMOVED", "LATE")
    stored = ("keys", "links", "links moved", "settings", "policy/", "marks/", "added", "removed", "late")
    assert [getattr(encodings, kind) for kind in kinds] == [f".ralnode {name}" for name in stored]
