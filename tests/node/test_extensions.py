"""What a node reports when the extension of a bundled plugin is broken or missing."""

import asyncio
from importlib.metadata import EntryPoint
from types import SimpleNamespace

import pytest

from ralnode.api import UnavailableError
from ralnode.internal import extension_loader
from ralnode.internal.extension_loader import Extensions


def node_in(folder, sources_dir=None, expect="0 5"):
    async def pool_settings(_owner):
        return {"expect": expect}

    return SimpleNamespace(
        config=SimpleNamespace(node=SimpleNamespace(sources_dir=sources_dir)),
        data=SimpleNamespace(path=folder, sources=lambda: None),
        api=SimpleNamespace(pool_settings=pool_settings),
        say=lambda _level, _text: None,
    )


def test_a_broken_extension_is_named_and_its_feature_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(extension_loader, "entry_points", lambda: [EntryPoint("import", "no_such_module:X", "")])
    found = Extensions()
    found.load(node_in(tmp_path))
    assert "the plugin import was refused" in found.warning()
    with pytest.raises(UnavailableError, match="no_such_module"):
        found.importer()


@pytest.mark.parametrize(
    ("saved", "sources_dir", "has_sources", "count"),
    [("[]", None, False, 0), ("[{}]", None, False, 1), ("[]", "/photos", False, 1), ("[]", None, True, 1)],
)
async def test_missing_watching_is_a_problem_only_if_configured(tmp_path, saved, sources_dir, has_sources, count):
    (tmp_path / "watched.json").write_text(f'{{"folders": {saved}}}')
    found = Extensions()
    await found.check_watch(node_in(tmp_path, sources_dir), has_sources=has_sources)
    assert [each.text for each in found.problems()] == ["the plugin watch is missing"] * count


@pytest.mark.parametrize(("expect", "count"), [("0 5", 0), ("86400 5", 1)])
async def test_missing_offsite_is_a_problem_only_if_a_copy_is_expected(tmp_path, expect, count):
    found = Extensions()
    task = asyncio.create_task(found.check_offsite(node_in(tmp_path, expect=expect)))
    await asyncio.sleep(0)
    task.cancel()
    assert len(list(found.problems())) == count
