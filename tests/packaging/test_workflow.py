"""The workflow for GitHub uses no action that needs a retired version of Node."""

import re

from releases.installed import ROOT

FIRST_WITH_NODE_24 = {"actions/checkout": 5, "mamba-org/setup-micromamba": 3}
"""The first major version of each action whose `action.yml` declares Node 24."""


def test_every_action_runs_on_node_24():
    uses = re.findall(r"uses: (\S+)@v(\d+)", (ROOT / ".github/workflows/check.yml").read_text())
    assert {action for action, _ in uses} == set(FIRST_WITH_NODE_24)
    assert [action for action, version in uses if int(version) < FIRST_WITH_NODE_24[action]] == []
