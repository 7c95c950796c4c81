"""The sentence of a pool without files."""

from ralnode.api import Health
from ralnode.engine.health.headline import HeadlineInputs, statements


def test_a_pool_whose_files_are_all_in_the_trash_does_not_pass_for_a_new_one() -> None:
    assert statements(HeadlineInputs(Health.HEALTHY, ()))[0].startswith("No files yet")
    assert "ralnode ls --deleted" in statements(HeadlineInputs(Health.HEALTHY, (), has_trash=True))[0]
