import pytest
from pools.home_nodes import Home
from pools.household import household

from ralnode.access import attempt_limit, passwords


@pytest.fixture(autouse=True)
def cheap_passwords(monkeypatch):
    monkeypatch.setattr(passwords, "_N", 16)
    monkeypatch.setitem(passwords.DUMMY_RECORD, "n", 16)


@pytest.fixture
async def house(tmp_path, monkeypatch):
    """One node on which any number of passwords may be tried."""
    monkeypatch.setattr(attempt_limit, "ATTEMPTS_PER_MINUTE", 10_000)
    monkeypatch.setattr(attempt_limit, "ALL_ATTEMPTS_PER_MINUTE", 10_000)
    async with household(Home(tmp_path)) as made:
        yield made
