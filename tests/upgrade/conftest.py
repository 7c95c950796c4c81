import pytest
from releases.installed import Pool


@pytest.fixture
def pool():
    with Pool() as made:
        yield made
