"""`ralnode sources follow` and `sources`, as people see them."""

import json
from typing import Any

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.executable]


@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
def test_a_list_is_followed_shown_and_left(node: Any) -> None:
    (node.folder / "letter").write_text("dear Ann")
    node.cli.ok("sources", "generate", node.folder, "-o", node.folder / "notes.json")
    node.cli.ok("add", "letter")
    lines = [
        line for line in (node.folder / "notes.json").read_text().split("\n") if json.loads(line)["Name"] == "letter"
    ]
    (node.folder / "notes.json").write_text("\n".join([*lines, "nonsense"]))
    assert "follows no list" in node.cli.ok("sources").out
    told = node.cli.ok("sources", "follow", "notes.json").out
    assert "1 file" in told and "They go into notes" in told and "line 2" in told
    node.wait_for(lambda: node.ask("lists")["lists"][0]["here_count"] == 1)
    assert node.cli.ok("cat", "notes/letter").out == "dear Ann"
    shown = node.cli.ok("sources").out
    assert "1 of 1" in shown and "1 line cannot be read" in shown
    assert "1 of the lines in" in node.cli.ok("status").out
    assert node.cli("sources", "unfollow", "other.json").code == 66
    assert "stay in notes" in node.cli.ok("sources", "unfollow", "notes.json").out
    assert "follows no list" in node.cli.ok("sources").out
