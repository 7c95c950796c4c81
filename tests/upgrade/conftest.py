import pytest
from releases import Pool


@pytest.fixture
def pool():
    with Pool() as made:
        yield made
