"""The page of a recording node, started and stopped."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from page.client import Web

from ralnode.access import passwords


@pytest.fixture
async def web(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Web]:
    monkeypatch.setattr(passwords, "_N", 1 << 10)  # what a password really costs is tried in test_sign_in.py
    made = Web(tmp_path, hosts=("nas.example",))
    await made.ui.start()
    yield made
    await made.ui.stop()
