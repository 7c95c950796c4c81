"""A file's page states the rule by which its earlier versions are kept."""

import pytest
from page.nodes import page_of, put, running

from ralnode.control.commands.registry import run


@pytest.mark.slow
async def test_the_page_warns_of_thinned_versions_only_for_a_changed_file_without_a_chosen_keep(tmp_path):
    async with running(tmp_path, "nas") as node:
        await put(node, "docs/plan", b"draft")
        page = await page_of(node)
        assert "a day at most" not in (await page.get("/files/docs/plan")).text
        await put(node, "docs/plan", b"final")
        assert "a day at most" in (await page.get("/files/docs/plan")).text
        await run(node, "set", {"path": "docs", "settings": {"keep_seconds": 30 * 86400}})
        text = (await page.get("/files/docs/plan")).text
        assert "its earlier version is kept for" in text
        assert "a day at most" not in text
