"""Machines that are mostly apart rename folders and revoke access at random. A ledger says what must stay and what must end."""

import itertools
import random
from contextlib import closing
from dataclasses import dataclass

import pytest
from names.name_tables import Tables

from ralnode.api.access import User
from ralnode.engine.events import GivenKey
from ralnode.namespace.model.access_keys import add_key, keys_in, remove_key
from ralnode.namespace.model.rows import DAY_MS, NEVER
from ralnode.namespace.model.users import user_grant, users_in, write_user
from ralnode.namespace.renames.rights import move_rights

FOLDERS = "abcdefg"
"""There are few names, so that renames return to a former name, and meet at the same one."""
STEP_WEIGHTS = {"rename": 10, "revoke": 4, "remove_key": 1, "grant": 2, "add_key": 1, "pull": 4, "let_days_pass": 0.3}


@dataclass(frozen=True)
class Right:
    """One name of a granted right. `lineage` has the number of the grant, and then that of each rename."""

    lineage: tuple
    folder: str

    def stems_from(self, rights):
        return any(self.lineage[: len(each.lineage)] == each.lineage for each in rights)


@dataclass(frozen=True)
class Revocation:
    """The names of one grant that an admin took away, those that the admin may have left, and those surely left."""

    grant_number: int
    taken: tuple
    maybe_left: tuple
    surely_left: tuple


class Machine:
    """A table of names, and the ledger of all that it has heard of."""

    def __init__(self, node, numbers, rng):
        self.node, self.numbers, self.rng = node, numbers, rng
        self.rights, self.revocations, self.keys, self.removed_keys = set(), set(), set(), set()

    def folders(self):
        return set(users_in(self.node.table)["ann"].grant.write)

    def write_folders(self, folders):
        user = User("1d", "ann", user_grant((), tuple(folders), is_admin=False), "hash")
        self.node.change(lambda batch: write_user(batch, user))

    def bounds(self):
        """Return the rights that must be in force, and those that may be.

        They differ only if an admin has revoked one of two names of a grant, and had not heard of a third.
        """
        renamed = {each.lineage[:-1] for each in self.rights}
        required, allowed = [], []
        for right in (each for each in self.rights if each.lineage not in renamed):
            revocations = [each for each in self.revocations if each.grant_number == right.lineage[0]]
            if all(each.maybe_left and not right.stems_from(each.taken) for each in revocations):
                allowed.append(right)
                if all(right.stems_from(each.surely_left) for each in revocations):
                    required.append(right)
        return required, allowed

    def check(self):
        required, allowed = self.bounds()
        assert self.folders() <= {each.folder for each in allowed}, "a revoked right is in force"
        assert self.folders() >= {each.folder for each in required}, "a right was lost"
        assert keys_in(self.node.table).keys() == self.keys - self.removed_keys

    def grant(self):
        if free := sorted(set(FOLDERS) - self.folders()):
            folder = self.rng.choice(free)
            self.write_folders({folder, *self.folders()})
            self.rights.add(Right((next(self.numbers),), folder))

    def rename(self):
        used = self.folders() | {key.folder for key in keys_in(self.node.table).values()}
        if not used or len(used) == len(FOLDERS):
            return
        old, new = self.rng.choice(sorted(used)), self.rng.choice(sorted(set(FOLDERS) - used))
        moving = [each for each in self.bounds()[1] if each.folder == old and old in self.folders()]
        self.node.change(lambda batch: move_rights(batch, old, new))
        number = next(self.numbers)
        self.rights |= {Right((*each.lineage, number), new) for each in moving}

    def revoke(self):
        if not self.folders():
            return
        folder = self.rng.choice(sorted(self.folders()))
        required, allowed = self.bounds()
        self.write_folders(self.folders() - {folder})
        for number in {each.lineage[0] for each in allowed if each.folder == folder}:
            family = [each for each in allowed if each.lineage[0] == number]
            taken = tuple(each for each in family if each.folder == folder)
            left = tuple(each for each in family if each.folder in self.folders())
            self.revocations.add(Revocation(number, taken, left, tuple(each for each in left if each in required)))

    def add_key(self):
        name = f"key{next(self.numbers)}"
        key = GivenKey("write", self.rng.choice(sorted(self.folders()) or FOLDERS), name, "")
        self.node.change(lambda batch: add_key(batch, name, key))
        self.keys.add(name)

    def remove_key(self):
        if names := sorted(self.keys - self.removed_keys):
            name = self.rng.choice(names)
            self.node.change(lambda batch: remove_key(batch, name))
            self.removed_keys.add(name)

    def let_days_pass(self):
        self.node.pool.now += 3 * DAY_MS
        self.node.expire(self.node.pool.now)

    def pull(self, other):
        self.node.pull(other.node)
        self.rights |= other.rights
        self.revocations |= other.revocations
        self.keys |= other.keys
        self.removed_keys |= other.removed_keys


def meet(machines):
    for _, (one, other) in itertools.product(range(2), itertools.permutations(machines, 2)):
        one.pull(other)
        one.check()


@pytest.mark.slow
@pytest.mark.release_cases(spare=8)
@pytest.mark.parametrize("seed", range(96))
def test_a_revocation_holds_and_no_other_right_is_lost(seed):
    rng, numbers = random.Random(seed), itertools.count()
    with closing(Tables(2, 2, 2)) as pool:
        machines = [Machine(node, numbers, rng) for node in pool.nodes]
        first = machines[0]
        first.write_folders(())
        for step in (first.grant, first.grant, first.add_key, first.add_key):
            step()
        for machine in machines[1:]:
            machine.pull(first)
        for name in rng.choices(list(STEP_WEIGHTS), list(STEP_WEIGHTS.values()), k=40):
            machine, other = rng.sample(machines, 2)
            getattr(machine, name)(*([other] if name == "pull" else []))
            machine.check()
        meet(machines)
        assert all(each.folders() == first.folders() for each in machines)

        first.write_folders(())
        live = [row for row in first.node.table.rows(f"r.ended = {NEVER}") if "users" in row.path]
        assert len(live) == len(["account", "password"])
