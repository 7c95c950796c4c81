"""`ralnode add` of something that has a name already: what it says became of the files that were there."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from pathlib import Path

    from command_line.cli_process import Cli, CliNode, Result
else:
    Cli = CliNode = Result = Path = Any

pytestmark = pytest.mark.slow


@pytest.fixture
def here(node: CliNode, tmp_path: Path) -> Cli:
    return type(node.cli)(node.cli.program, tmp_path, node.socket)


def output(result: Result) -> list[str]:
    """The lines, but the one about the machines that are lacking: the node is alone. Whether a file that was written a moment ago
    counts as "already here" depends on how fast this machine is."""
    out = re.sub(r", \d+ B already here", "", result.out)
    return [line for line in out.splitlines() if not line.startswith("only 1 machine")]


def test_a_folder_that_changed_is_brought_up_to_date(here: Cli) -> None:
    trip = here.home / "trip"
    trip.mkdir()
    for name in ("a", "b", "c"):
        (trip / name).write_text(f"{name} one")
    assert output(here.ok("add", "trip")) == ["added trip  3 files, 15 B"]
    assert output(here.ok("add", "trip")) == ["unchanged: trip  3 files, 15 B"]
    (trip / "a").write_text("a two")
    (trip / "b").unlink()
    (trip / "d").write_text("d one")
    assert output(here.ok("add", "trip")) == [
        "updated trip  3 files, 15 B",
        "1 new, 1 changed, 1 unchanged; to see old versions: ralnode log trip",
        "1 file is no longer in your folder, but stays in trip; to remove it: --mirror",
    ]
    assert here.ok("cat", "trip/b").out == "b one"
    assert output(here.ok("add", "trip", "--mirror")) == [
        "updated trip  3 files, 15 B",
        "1 file moved to the trash: no longer in your folder",
    ]
    assert here("cat", "trip/b").code == 66
    here.ok("undelete", "trip/b")
    assert here.ok("cat", "trip/b").out == "b one"


def test_the_version_before_is_shown_and_comes_back(here: Cli) -> None:
    note = here.home / "note"
    note.write_text("one")
    here.ok("add", "note")
    note.write_text("two!")
    assert output(here.ok("add", "note")) == ["updated note  4 B", "to see old versions: ralnode log note"]
    log = here.ok("log", "note", "--json").json["versions"]
    assert [(line["what"], line["size_bytes"]) for line in log] == [("changed", 4), ("added", 3)]
    assert here("get", "note@yesterday", "-o", "old").code == 66
    assert here("get", "note@someday", "-o", "old").code == 66


def test_another_folder_of_the_same_name_is_refused_with_the_ways_out(here: Cli) -> None:
    for place in ("here", "there"):
        (here.home / place / "music").mkdir(parents=True)
        (here.home / place / "music/song").write_text(place)
    here.ok("add", "here/music")
    refused = here("add", "there/music")
    assert refused.code == 77 and "--name music-2" in refused.err and "--replace" in refused.err
    assert here.ok("cat", "music/song").out == "here"
    here.ok("add", "there/music", "--to", "more/")
    assert here.ok("cat", "more/music/song").out == "there"
    here.ok("add", "there/music", "--replace")
    assert here.ok("cat", "music/song").out == "there"


@pytest.mark.executable
@pytest.mark.release(reason="it repeats with real nodes or commands what shorter tests check in CI")
def test_moving_copies_nothing_and_replaces_only_when_asked(here: Cli) -> None:
    for name in ("one", "two"):
        (here.home / name).write_text(name)
        here.ok("add", name)
    assert here("mv", "one", "two").code == 77
    assert here.ok("mv", "one", "three").out == "one is now three\n"
    here.ok("mv", "three", "two", "--replace")
    assert here.ok("cat", "two").out == "one"
    assert here("mv", "nowhere", "x").code == 66
