import pytest
from command_line.cli_process import cli, new_node, node, program  # noqa: F401
from stand_ins.inboxes import Http, Inbox


@pytest.fixture
def inbox():
    with Inbox(Http) as made:
        yield made
