"""`--without-plugin` removes a plugin from processes that tests start, and leaves out the tests that need the plugin."""

import subprocess

import pytest
from harness import removed_plugins

PROBE = """
import importlib.metadata, importlib.util
print(importlib.util.find_spec("ralnode_watch"), importlib.util.find_spec("ralnode_ui_web").origin)
print(*(point.value for point in importlib.metadata.distribution("ralnode").entry_points))
"""


@pytest.mark.slow
def test_a_process_with_an_empty_environment_finds_neither_package_nor_entry_points(tmp_path):
    removed_plugins.copy_checkout(tmp_path, ["watch", "gateway_s3"])
    python = removed_plugins.copy_environment(tmp_path, ["watch", "gateway_s3"])
    packages, points = subprocess.check_output([python, "-c", PROBE], env={}, cwd="/", text=True).splitlines()
    assert packages == f"None {tmp_path}/plugins/roles/ralnode_ui_web/__init__.py"
    assert "ralnode_ui_web" in points and "ralnode_watch" not in points and "ralnode_gateway_s3" not in points


@pytest.mark.parametrize(
    ("source", "is_left_out"),
    [
        ('pytestmark = pytest.mark.needs_plugin("watch")', True),
        ('pytestmark = [pytest.mark.slow, pytest.mark.needs_plugin("doctor", "watch")]', True),
        ('pytestmark = pytest.mark.needs_plugin("doctor")', False),
        ('@pytest.mark.needs_plugin("watch")\ndef test_one(): ...', False),
    ],
)
def test_a_file_is_not_imported_if_all_its_tests_need_an_absent_plugin(source, is_left_out, tmp_path, monkeypatch):
    monkeypatch.setattr(removed_plugins, "ABSENT", frozenset({"watch"}))
    (tmp_path / "test_x.py").write_text(source)
    assert removed_plugins.file_needs_absent_plugin(tmp_path / "test_x.py") == is_left_out
