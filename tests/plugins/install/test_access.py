"""A link in the watched folder opens no other user's home to the service."""

import os

import pytest

from ralnode.internal.system import access
from ralnode.internal.system.access import has_links
from ralnode.internal.system.layout import Layout
from ralnode_install import service_rights

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]


@pytest.mark.parametrize(("link_uid", "is_shown"), [(0, True), (1001, True), (1002, False)])
def test_only_its_owner_or_root_can_link_a_hidden_folder_in(tmp_path, monkeypatch, link_uid, is_shown):
    layout, watched, letters = Layout(tmp_path), tmp_path / "watched", tmp_path / "home/letters"
    monkeypatch.setattr(access, "_HIDDEN", (str(letters.parent),))
    monkeypatch.setattr(service_rights, "_passes", lambda *_: True)
    for folder in (layout.config_dir, watched, letters):
        folder.mkdir(parents=True)
    layout.config.write_text(f'[node]\nsources_dir = "{watched}"\n')
    (watched / "link").symlink_to(letters)
    os.chown(letters, 1001, -1)
    os.lchown(watched / "link", link_uid, -1)
    assert (letters in access.watched_paths(layout.config)) == is_shown
    assert any("stays hidden" in note for note in service_rights.unreadable_notes(layout)) != is_shown


@pytest.mark.parametrize(("link", "is_followed"), [("photos", True), (".hidden", False), ("deeper/photos", False)])
def test_only_a_link_to_a_sources_folder_or_a_visible_one_at_its_top_counts(tmp_path, link, is_followed):
    folder = tmp_path / "sources"
    (folder / "deeper").mkdir(parents=True)
    (folder / link).symlink_to(tmp_path)
    (tmp_path / "alias").symlink_to(folder)
    assert has_links(folder) is is_followed
    assert has_links(tmp_path / "alias")
