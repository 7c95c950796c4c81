"""`ls` describes a single file as the listing of its folder does. A real node answers."""

import pytest

pytestmark = pytest.mark.slow


def test_a_single_file_is_listed_with_its_date(spawn_pool):
    (nas,) = spawn_pool("nas")
    nas.add("papers", {"letter": b"text"})
    nas.run("snapshot", "add", "papers", "before")
    in_folder = nas.run("ls", "papers")
    assert nas.run("ls", "papers/letter") == in_folder
    assert nas.run("ls", "papers/letter@before") == in_folder
