"""Files that are on the disk but were removed from the pool are reported, and can be stored again."""

import pytest

from ralnode.api.problems import LEFT_OUT
from ralnode_watch.problems import problems_of

pytestmark = pytest.mark.slow

FILES = {"tax/2025": b"a", "tax/twin": b"same", "tax/old/empty": b"", "twin": b"same", "empty": b""}
REMOVED = dict.fromkeys(["tax/2025", "tax/twin", "tax/old/empty", "tax/link"], "removed")


@pytest.fixture
async def stored(lab):
    (lab.path / "tax/unused").mkdir(parents=True)
    (lab.path / "tax/link").symlink_to("2025")
    await lab.store(FILES)
    return lab


async def change(lab, how, *paths):
    await lab.node.namespace_db.change(lambda batch: getattr(batch, how)(*paths))
    await lab.settle()


@pytest.mark.parametrize("how", ["delete", "erase"])
async def test_removed_files_are_counted_and_listed_until_they_are_asked_for_again(stored, how):
    before = set(await stored.rows())
    await change(stored, how, "tax")
    assert stored.left_out() == REMOVED
    assert [(each.kind, each.count) for each in problems_of(stored.watcher, stored.watcher.state())] == [(LEFT_OUT, 4)]
    assert f"ralnode watch add {stored.path}" in stored.watcher.left_out()[0].detail

    stored.start()
    (stored.path / "tax/2025").touch()
    await stored.settle()
    assert stored.left_out() == REMOVED

    stored.start(restores=True)
    await stored.settle()
    assert (await stored.pool(), set(await stored.rows()), stored.left_out()) == (FILES, before, {})

    await change(stored, how, "twin")
    await stored.settle()
    assert stored.left_out() == {"twin": "removed"}, "one request restores once"


async def test_files_that_were_moved_or_edited_in_the_pool_are_neither_listed_nor_stored_again(stored):
    await change(stored, "move", "tax", "archive")
    await change(stored, "move", "archive", "attic")
    await stored.edit_in_pool("attic/2025", b"edited")
    await stored.edit_in_pool("twin", b"edited too")
    before = await stored.pool()
    stored.start(restores=True)
    await stored.settle()
    assert (await stored.pool(), stored.left_out()) == (before, {})
    await change(stored, "delete", "attic")
    assert stored.left_out() == REMOVED


async def test_excluding_deleting_or_changing_a_removed_file_ends_the_report(stored):
    await change(stored, "delete", "tax")
    (stored.path / "tax/link").unlink()
    await stored.store({".ralignore": b"old/\n", "tax/2025": b"b"})
    assert stored.left_out() == {"tax/twin": "removed", "tax/old": "excluded"}
    stored.start(restores=True, excludes=("/tax/twin",))
    await stored.settle()
    assert [path for path in await stored.pool() if path.startswith("tax/")] == ["tax/2025"]
    assert not list(problems_of(stored.watcher, stored.watcher.state()))


async def test_removed_files_are_found_and_stored_again_after_the_index_was_lost(stored):
    await change(stored, "delete", "tax")
    stored.stop()
    stored.node.file_index.forget(stored.folder.index_key)
    stored.start(restores=True)
    await stored.settle()
    await stored.settle()
    assert (await stored.pool(), stored.left_out()) == (FILES, {})


@pytest.mark.parametrize("how", ["delete", "erase"])
@pytest.mark.parametrize("folder", ["tax", "renamed"])
async def test_an_accepted_removal_is_no_problem_even_after_a_restart(stored, how, folder):
    if folder != "tax":
        await change(stored, "move", "tax", folder)
    assert await stored.watcher.count_originals({folder}, accepts=True) == 4
    await stored.store({"other": b"other"})
    await change(stored, "delete", "other")
    await change(stored, how, folder)
    assert stored.left_out() == dict.fromkeys(REMOVED, "deleted") | {"other": "removed"}
    stored.start(restores=True)
    await stored.settle()
    assert (stored.left_out(), list(problems_of(stored.watcher, stored.watcher.state()))) == (
        dict.fromkeys(REMOVED, "deleted"),
        [],
    )


@pytest.mark.parametrize("course", ["only asked", "never deleted", "brought back"])
async def test_an_acceptance_does_not_hide_a_later_removal(stored, course):
    assert await stored.watcher.count_originals({"twin"}, accepts=course != "only asked") == 1
    if course == "brought back":
        await change(stored, "delete", "twin")
        await stored.node.tree.restore("twin")
    await stored.wait(601 if course == "never deleted" else 3)
    await change(stored, "delete", "twin")
    assert stored.left_out() == {"twin": "removed"}
