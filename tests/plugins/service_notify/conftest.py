import pytest
from cli_process import cli, new_node, node, program  # noqa: F401
from inboxes import Http, Inbox


@pytest.fixture
def inbox():
    with Inbox(Http) as made:
        yield made
