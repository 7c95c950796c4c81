import pytest
from pools.spawned_pool import Pool


@pytest.fixture
def pool():
    with Pool() as made:
        yield made
