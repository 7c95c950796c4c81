"""From the words of the user to nodes and files, and every refusal."""

from __future__ import annotations

import pytest

from ralnode.api import UsageError
from ralnode_command_simulate.pool_spec import files, machines
from ralnode_command_simulate.scene import File

GB, TB = 10**9, 10**12


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("4TB", [("node-1", 4 * TB, "")]),
        ("4 TB, 500 GB", [("node-1", 4 * TB, ""), ("node-2", 500 * GB, "")]),
        ("attic=2TB@cellar", [("attic", 2 * TB, "cellar")]),
        ("old=1TB*2@shed,old-2=1TB", [("old-1", TB, "shed"), ("old-2", TB, "shed"), ("old-2'", TB, "")]),
        ("1.5TiB", [("node-1", 3 << 39, "")]),
    ],
)
def test_nodes_are_described_by_sizes(text: str, expected: list[tuple[str, int, str]]) -> None:
    assert [(each.name, each.room_bytes, each.zone) for each in machines(text, 0, set())] == expected


def test_files_are_described_by_sizes() -> None:
    assert files("films=2TB:3,1GB*2") == [File("films", 2 * TB, 3), File("file-2", GB), File("file-3", GB)]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "''"), ("4", "'4'"), ("4TB,,2TB", "''"), ("many", "many"), ("4TB:2", "--files 4TB:3"), ("4TB*0", "1 to 1,000"),
        ("4TB*600,4TB*600", "1 to 1,000"), ("0GB", "size"), ("-3GB", "-3GB"), ("=4TB", "=4TB"), ("a\x1b=4TB", "understand"),
        ("9999999PB", "more than any disk has"), ("a=b=4TB", "a=b=4TB"), ("x" * 41 + "=1TB", "understand"),
    ],
)  # fmt: skip
def test_what_cannot_be_understood_of_nodes_is_named(text: str, says: str) -> None:
    with pytest.raises(UsageError) as refused:
        machines(text, 0, set())
    assert says in str(refused.value)


@pytest.mark.parametrize(("text", "says"), [("2TB@attic", "--nodes"), ("2TB:0", "copies"), ("2TB:99", "copies")])
def test_what_cannot_be_understood_of_files_is_named(text: str, says: str) -> None:
    with pytest.raises(UsageError) as refused:
        files(text)
    assert says in str(refused.value)
