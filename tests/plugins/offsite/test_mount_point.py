"""A restore removes the temporary folder on which it has mounted the repository, but never anything inside it."""

import tempfile

import pytest

from ralnode_offsite.restore.repository import _mount_point


@pytest.mark.parametrize("is_empty", [True, False])
def test_the_mount_point_is_removed_only_if_it_is_empty(tmp_path, monkeypatch, is_empty):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with _mount_point(fusermount="true") as folder:
        if not is_empty:
            (folder / "file").touch()
    assert folder.exists() != is_empty
    assert (folder / "file").exists() != is_empty
