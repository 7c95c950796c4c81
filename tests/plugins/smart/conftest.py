"""The fixtures of the smart plugin's tests."""

import pytest
from disks.smart_machine import SmartMachine


@pytest.fixture
def machine(tmp_path, monkeypatch):
    return SmartMachine(tmp_path, monkeypatch)
