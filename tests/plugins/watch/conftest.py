import pytest
from watch_lab import watch_lab


@pytest.fixture
async def lab(tmp_path):
    async with watch_lab(tmp_path) as made:
        yield made
