"""The commands and flags of 5bd0c8b that need no node work, and `--help` shows none of them."""

import json
import re
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from ralnode.api import UsageError, qr
from ralnode.cli.commands.invite import draw_qr
from ralnode.cli.main import main
from ralnode.compat.api.planner import PlannerAdapter
from ralnode_command_simulate.compat import check_options

SIMULATE = "plan simulate --blocks 100 --json"


@pytest.fixture
def ralnode(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    return lambda line: (main(line.split()), "".join(capsys.readouterr()))


@pytest.mark.parametrize("words", ["", "sources", "invite", "plugins", "plan simulate"])
def test_help_hides_them(ralnode, words):
    code, text = ralnode(f"{words} --help")
    assert code == 0
    assert not re.search(
        r"\[]|leftovers|--qr|--into|--out|--rounds|--sources|new planner|^  list |See also", text, re.M
    )


def test_a_new_planner_plans_for_a_pool_from_a_file(ralnode, tmp_path):
    pool = {"nodes": [{"capacity": "4GB", "count": 2, "zone": "a", "name": "<b>"}], "sources": [{"size": "100MiB"}]}
    (tmp_path / "pool.json").write_text(json.dumps(pool))
    assert ralnode("plugins new planner mine --into here")[0] == 0
    assert "is there already" in ralnode("plugins new planner mine --into here")[1]
    found = json.loads(ralnode(f"{SIMULATE} --planner mine --plugins-dir here --nodes pool.json --out a.svg")[1])
    assert (found["planners"], found["asked_bytes"]) == (["mine"], 200 << 20)
    assert found["figures"][0]["one_zone_count"] == 100
    assert "mine" in "".join(ElementTree.parse(tmp_path / "a.svg").getroot().itertext())


def test_blocks_that_no_planner_can_copy_are_counted(ralnode):
    found = json.loads(ralnode(f"{SIMULATE} --planner rendezvous --nodes 1GB,30MiB --sources 100MiB")[1])
    assert found["situations"][0]["unavoidable_count"] == 70


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (f"{SIMULATE} --nodes 1GB --out a.png", ".html or .svg"),
        (f"{SIMULATE} --nodes 1GB --sources 1MB --files 1MB", "give one of them"),
        ("plugins new planner ../up", "no name for a planner"),
        ("plugins --into here", "plugins new planner NAME"),
        ("leftovers --all", "--delete"),
    ],
)
def test_what_cannot_be_honoured_is_refused(ralnode, line, message):
    code, text = ralnode(line)
    assert (code, message in text) == (64, True), text


def test_rounds_cannot_limit_a_planner_that_looks_at_holdings():
    planners = {"old": PlannerAdapter(SimpleNamespace(name="old", version=1, needs_holdings=True))}
    with pytest.raises(UsageError, match="leave --rounds out"):
        check_options(planners, 3, None)


def test_the_qr_code_is_drawn_module_by_module():
    lines = re.sub(r"\x1b\[[\d;]*m", "", draw_qr("ral1abc")).splitlines()
    rows = [[char in dark for char in line[2:-2]] for line in lines for dark in ("▀█", "▄█")]
    assert rows[2:-3] == qr.matrix(b"ral1abc")
