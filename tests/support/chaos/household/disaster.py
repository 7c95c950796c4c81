"""The end of the story: one machine survives a power cut, and a new pool is restored from its off-site copy.

This is no phase of a round, because it restarts `attic` and leaves the other storing machines off. The members rest.
"""

import subprocess

from interop.offsite_repository import Repository
from pools.spawned_pool import Machine

from chaos.folders import DataFolder
from chaos.ledger import ABSENT

_NEW_FILE_SIZES = (300, 5_000, 40_000, 300_000, 1_100_000)


def restore_the_survivors_copy(house, folder):
    """Complain unless a plain restore brings back exactly the household's files, with those from after the power cut."""
    repository = Repository(folder)
    house.switch_off(house.pi)
    house.act("owner", lambda _: _copy(house, repository))
    house.until(lambda: _has_every_block(house, house.attic), "repair does not bring every file to attic")
    _cut_the_power(house)
    house.act("owner", lambda owner: _write_new_files(house, owner))
    house.act("owner", lambda _: _copy(house, repository))
    restored = _restore(house, repository)
    expected = _expected_digests(house)
    wrong = [path for path in sorted({*expected, *restored}) if restored.get(path) != expected.get(path)]
    if wrong:
        examples = [f"{path} is {restored.get(path, ABSENT)} for {expected.get(path, ABSENT)}" for path in wrong[:5]]
        house.complain(f"false restore: it has succeeded, but {len(wrong)} of {len(expected)} files differ: {examples}")
    house.auditor.counts["restored files compared"] += len(expected)


def _copy(house, repository):
    invocation = house.attic.invocation("offsite", "run")
    invocation["env"] |= repository.variables
    done = subprocess.run(**invocation, capture_output=True, text=True)
    if done.returncode:
        house.complain(f"the off-site copy does not count, although every file can be read: {done.stderr[-600:]!r}")


def _has_every_block(house, node):
    copies = node.disk.copies()
    return all(copies.issuperset(house.auditor.cids_of(root)) for root in node.disk.files().values())


def _cut_the_power(house):
    """`attic` goes first, so it cannot know what `nas` did afterwards."""
    house.switch_off(house.attic)
    house.switch_off(house.nas)
    house.switch_on(house.attic)
    house.until(lambda: house.is_spare(house.attic), "attic does not come back")


def _write_new_files(house, owner):
    for size_bytes in _NEW_FILE_SIZES:
        owner.write(owner.dice.choice(owner.doors), house.attic, f"claims/{next(owner.numbers)}", size_bytes)


def _restore(house, repository):
    """Restore the copy into a new pool, and return the digests of the files on that pool's disk."""
    machine = Machine(repository.folder / "new", code="", first=None, gateway="")
    try:
        machine.start()
        house.act("owner", lambda _: repository.restore(machine, "--no-users"))
    finally:
        machine.kill()
    return DataFolder(machine.data).digests()


def _expected_digests(house):
    """The ledger lacks the programs' files. Those on `attic` were compared with the accepted bytes when the pool settled."""
    digests = house.attic.disk.digests() | {each.path: each.after for each in house.ledger.changes()}
    return {path: digest for path, digest in digests.items() if digest != ABSENT}
