"""An example for each of the two pool fixtures. Both stay in the quick tier, so that it stores a file on real nodes."""

from pools.home_nodes import add, whole
from waits import until

from ralnode.api import Health


async def test_a_file_that_one_node_stores_is_read_through_another(start_pool, tmp_path):
    nas, desk = await start_pool("nas", "desk")
    (tmp_path / "letter").write_bytes(b"Dear Anna")
    await add(nas, tmp_path / "letter")

    await until(lambda: desk.status().entries and desk.status().health is Health.HEALTHY)
    assert await whole(desk, "letter") == b"Dear Anna"


def test_a_file_outlives_the_process_that_stored_it(spawn_pool):
    (nas,) = spawn_pool("nas", capacity="200 MB")
    (desk,) = spawn_pool("desk", capacity="50 MB")
    nas.add("letter", b"Dear Anna")
    nas.kill()

    assert desk.run("cat", "letter") == b"Dear Anna"
    assert desk.json("capacity")["capacity_bytes"] == 50_000_000
