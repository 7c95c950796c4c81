"""A mount of one folder moves the rights on its subfolders, but never those on that folder itself."""

import errno

import pytest
from mounting.clients import RawMount
from pools.household import PASSWORD
from pools.spawned_pool import Pool

from ralnode_command_mount import messages

pytestmark = pytest.mark.slow


def test_a_mount_renames_a_granted_folder_only_if_it_may_write_in_the_parent():
    def rename(folder, old, new, *, is_read_only=False):
        with RawMount(node) as raw:
            raw.ask(messages.Hello(folder, is_read_only, messages.FEATURES))
            code = raw.ask(messages.Rename(old, new, False))[0]
        return code, node.client.command("user_list")["users"][0]["write"]

    with Pool() as pool:
        node = pool.machine("attic").start()
        node.client.command("user_add", {"name": "kid", "password": PASSWORD, "write": ["family/kids"]})
        for old, new in (("", "teens"), ("", "../teens"), ("../kids", "../teens"), (".", "teens")):
            code, folders = rename("family/kids", old, new)
            assert code and folders == ["family/kids"], (old, new)
        assert rename("family", "kids", "teens", is_read_only=True) == (errno.EROFS, ["family/kids"])
        assert rename("family", "kids", "teens") == (0, ["family/teens"])
