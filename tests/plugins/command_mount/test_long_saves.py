"""How the mount's process treats a file that stays open for hours."""

from types import SimpleNamespace

import pytest

from ralnode_command_mount import messages
from ralnode_command_mount.client.editor import Editor
from ralnode_command_mount.client.inodes import Edits

HOUR_NS = 3600 * 10**9


def open_file(features=messages.FEATURES):
    """Return an editor beside a node with these features, and the inode of a file that is open."""
    edits = Edits()
    edits.open_count = 1
    editor = Editor(SimpleNamespace(features=features), None, None, None, SimpleNamespace(is_for_smb=False), None)
    return editor, SimpleNamespace(editable=lambda: edits)


def written(time_ns):
    return messages.Written(SimpleNamespace(ctime_ns=time_ns), ("version",))


@pytest.mark.parametrize(
    ("features", "transient"), [(messages.FEATURES, ("version",)), (messages.REQUIRED_FEATURES, ())]
)
def test_a_save_ends_after_an_hour_only_if_the_node_keeps_no_hourly_version_itself(features, transient):
    editor, inode = open_file(features)
    editor.note_written(inode, written(1))
    inode.editable().transient_since -= 3601
    assert editor.transient(inode) == transient


def test_a_quota_charges_a_rewritten_leaf_again_after_each_full_hour():
    editor, inode = open_file()
    editor.note_written(inode, written(1))
    inode.editable().leaves_changed_in_save.add(7)
    editor.note_written(inode, written(HOUR_NS))
    assert inode.editable().leaves_changed_in_save == {7}
    editor.note_written(inode, written(HOUR_NS + 10**6))
    assert not inode.editable().leaves_changed_in_save
