"""Three machines that are mostly apart write, delete and move at random, with skewed clocks, restarts and long pauses.

They must converge, and show every file that nobody has deleted or replaced.
"""

import itertools
import os
import random
from pathlib import Path

import pytest
from names.model_machine import Machine, ReleasedMachine, root_of
from releases.installed import RELEASES, release

DAY_MS = 86_400_000
FOLDERS = ("a", "b", "c", "a/x", "a/y", "b/x", "c/y", "a/x/z")
NAMES = ("f", "g", "x")
"""There are few names, so that machines meet at the same ones, and files with folders."""
STEP_WEIGHTS = {
    "put": 8,
    "move_folder": 6,
    "move_file": 2,
    "delete": 2,
    "empty_trash": 1,
    "pull": 6,
    "restart": 1,
    "pause": 0.4,
}
STEP_COUNT = 40
RUN_COUNT = int(os.environ.get("RALNODE_RENAME_RUNS", "40"))


class Story:
    """One run, with a ledger of the contents that must be shown at its end."""

    def __init__(self, machines, seed):
        self.machines, self.dice, self.labels = machines, random.Random(seed), itertools.count()
        self.now_ms = 20_000 * DAY_MS
        self.skews_ms = [self.dice.randint(-20_000, 20_000) for _ in machines]
        self.expected = set()
        for number, machine in enumerate(machines):
            machine.reset(number)

    def clock(self, machine):
        return self.now_ms + self.skews_ms[self.machines.index(machine)]

    def any_path(self):
        return f"{self.dice.choice(FOLDERS)}/{self.dice.choice(NAMES)}"

    def put(self, machine):
        path, label, before = self.any_path(), next(self.labels), machine.files()
        if machine.put(path, label, self.clock(machine)):
            self.expected.add(root_of(label))
            self.expected.discard(before.get(path))

    def move_folder(self, machine):
        machine.move(*self.dice.sample(FOLDERS, 2), self.clock(machine))

    def move_file(self, machine):
        if paths := sorted(machine.files()):
            machine.move(self.dice.choice(paths), self.any_path(), self.clock(machine))

    def delete(self, machine):
        before = machine.files()
        path = self.dice.choice([*sorted(before), self.dice.choice(FOLDERS)])
        if machine.delete(path, self.clock(machine)):
            self.expected -= {root for each, root in before.items() if f"{each}/".startswith(f"{path}/")}

    def empty_trash(self, machine):
        machine.empty_trash(self.clock(machine))

    def pull(self, machine, other=None):
        other = other or self.dice.choice([each for each in self.machines if each is not machine])
        machine.merge(other.delta_for(machine.vector()), self.clock(machine))

    def restart(self, machine):
        machine.restart(next(self.labels).to_bytes(4))

    def pause(self, machine):
        self.now_ms += self.dice.choice([2, 9, 45]) * DAY_MS
        machine.expire(self.clock(machine) - 60_000)

    def meet(self):
        for _, (one, other) in itertools.product(range(3), itertools.permutations(self.machines, 2)):
            self.pull(one, other)

    def play(self):
        for _ in range(5):
            self.put(self.machines[0])
        self.meet()
        for step in self.dice.choices(list(STEP_WEIGHTS), list(STEP_WEIGHTS.values()), k=STEP_COUNT):
            self.now_ms += self.dice.choice([10, 5000, 7_200_000])
            getattr(self, step)(self.dice.choice(self.machines))
        self.meet()


def play_runs(machines, first_seed):
    for seed in range(first_seed, first_seed + RUN_COUNT):
        story = Story(machines, seed)
        story.play()
        files = machines[0].files()
        for machine in machines:
            assert (machine.files(), machine.vector()) == (files, machines[0].vector()), f"seed {seed} diverges"
        assert story.expected <= set(files.values()), f"seed {seed} loses or hides a file"
        for machine in machines:
            machine.close()


@pytest.mark.slow
@pytest.mark.release_cases(spare=1, reason="further random histories")
@pytest.mark.parametrize("thousand", range(12))
def test_machines_converge_and_lose_no_file(thousand):
    play_runs([Machine() for _ in range(3)], 1000 * thousand)


@pytest.mark.slow
@pytest.mark.release_cases(spare=1, reason="further random histories")
@pytest.mark.parametrize("thousand", range(12, 24))
def test_machines_converge_and_lose_no_file_beside_the_last_release(thousand):
    (command,) = release(RELEASES[-1])
    released = ReleasedMachine(Path(command).with_name("python"))
    try:
        play_runs([Machine(), released, Machine()], 1000 * thousand)
    finally:
        released.end()
