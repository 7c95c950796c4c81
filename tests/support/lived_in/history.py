"""The history of a well-used pool, which two pools go through step by step.

Each write goes to both pools before the next begins, and each phase lasts until both are at rest. A busy computer
therefore slows both alike, and their background work covers the same time.
"""

import time
from contextlib import contextmanager

from waits import wait_for

from lived_in.pool import DESKTOP, ENTRANCES, WRITERS
from lived_in.verdict import Phase, Write

_CAPACITIES_MB = (150, 180, 210)
_NOTE_BYTES = (2_000, 45_000)
_PHOTO_BYTES = (60_000, 250_000)
_CLIP_BYTES = (500_000, 1_500_000)
_FILM_BYTES = (1_000_000, 12_000_000)
_LIBRARY_FILE_BYTES = (2_000, 14_000)
_LIBRARY_COUNT = 3000
_ENTRANCE_WEIGHTS = {"webdav": 4, "s3": 4, "mount": 4, "cli": 1}
"""The command line is used less often, because each start of it takes longer than ten other writes."""
_REFUSED_COUNT_MAX = 4
_REFUSING_SECONDS_MAX = 70
"""A phase writes no more once its refusals have taken this long, since each may wait for most of a minute."""
_REST_SECONDS = 2.0
_STUCK_SECONDS = 12.0
"""A full node may never get all its planned blocks. It counts as at rest once it has got none for this long."""
_AUDIT_COUNT_MAX = 3


def choose_capacities(dice):
    """Return the capacity of each machine in bytes, by its name. The seed decides which machine is the largest."""
    sizes_mb = dice.sample(_CAPACITIES_MB, len(_CAPACITIES_MB))
    return {name: size_mb * 10**6 for name, size_mb in zip((*WRITERS, DESKTOP), sizes_mb, strict=True)}


class History:
    """Plays the history on two `LivedPool`s, and records it in `phases` and `held_bytes`, as `Verdict` takes them.

    Percentages refer to the room that the old version states for its empty pool. `announce` is called with the name of each phase.
    """

    def __init__(self, old, new, dice, announce):
        self._old = old
        self._new = new
        self._pools = (old, new)
        self._dice = dice
        self._announce = announce
        self._unaudited = []
        self._write_count = 0
        self._room_bytes = 0
        self.phases = []
        self.held_bytes = 0

    def play(self):
        for pool in self._pools:
            pool.make_folder("home")
            pool.make_folder("surplus")
        self._wait_for_rest()
        self._room_bytes = self._old.free_bytes()
        with self._phase("small writes, empty pool"):
            self._write_notes(60)
        with self._phase("adding a library"):
            self._add_library()
        with self._phase("filling to 90 %"):
            self._fill("home", 90, _FILM_BYTES)

        # Nothing has been deleted yet, so no refusal has a reason to wait for room.
        with self._phase("filling to the brim"):
            self._fill("surplus", 97, _FILM_BYTES)
            self._fill("surplus", 101.5, _PHOTO_BYTES)
        self._audit()

        with self._phase("deleting, and ten days pass"):
            self._delete_and_age()
        with self._phase("small writes, 80 %, old trash"):
            self._write_notes(60)

        with self._phase("repair, one machine off", is_machine_off=True):
            for pool in self._pools:
                pool.switch_off()
        with self._phase("small writes, one machine off", is_machine_off=True):
            self._write_notes(40)
        with self._phase("the machine returns"):
            for pool in self._pools:
                pool.switch_on()
        self._audit()

        with self._phase("filling until trash gives way"):
            self._fill_until_eviction()
        with self._phase("small writes, trash gives way"):
            self._write_notes(100)
        self._audit()

    @contextmanager
    def _phase(self, name, *, is_machine_off=False):
        self._announce(name)
        phase = Phase(name, is_machine_off)
        self.phases.append(phase)
        old_before = self._old.cpu_seconds()
        new_before = self._new.cpu_seconds()
        yield
        self._wait_for_rest()
        phase.old_cpu_seconds = self._old.cpu_seconds() - old_before
        phase.new_cpu_seconds = self._new.cpu_seconds() - new_before

    def _add_library(self):
        files = {}
        for number in range(_LIBRARY_COUNT):
            size_bytes = self._dice.randint(*_LIBRARY_FILE_BYTES)
            files[f"{number // 100}/{number}"] = self._dice.randbytes(size_bytes)
        for pool in self._pools:
            pool.add_folder("library", files)

    def _delete_and_age(self):
        for pool in self._pools:
            pool.remove("surplus", "--now", "--yes")
            pool.remove("library")
        self._wait_for_rest()
        for pool in self._pools:
            pool.pass_days(10)

    def _write_notes(self, count):
        for _ in range(count):
            if self._has_waited_too_long():
                return
            self._write("home", self._dice.randint(*_NOTE_BYTES))

    def _fill(self, folder, percent, size_range):
        """Write files until the old pool is `percent` full, or has refused several of them."""
        wanted_bytes = round(self._room_bytes * percent / 100)
        refused_count = 0
        while refused_count < _REFUSED_COUNT_MAX and not self._has_waited_too_long():
            lacking_bytes = wanted_bytes - self._old.level_bytes()
            if lacking_bytes <= 0:
                return
            write = self._write(folder, min(lacking_bytes, self._dice.randint(*size_range)))
            refused_count += bool(write.old.refusal)

    def _fill_until_eviction(self):
        """Write files until both pools have evicted some trash, or have refused several. The files are so small that
        most of the trash remains.
        """
        before = {pool: pool.trash_bytes() for pool in self._pools}
        refused_count = 0
        while refused_count < _REFUSED_COUNT_MAX and not self._has_waited_too_long():
            if all(pool.trash_bytes() < before[pool] for pool in self._pools):
                return
            write = self._write("home", self._dice.randint(*_CLIP_BYTES))
            refused_count += bool(write.old.refusal or write.new.refusal)

    def _has_waited_too_long(self):
        answers = [answer for write in self.phases[-1].writes for answer in (write.old, write.new)]
        return sum(answer.seconds for answer in answers if answer.refusal) > _REFUSING_SECONDS_MAX

    def _write(self, folder, size_bytes):
        self._write_count += 1
        path = f"{folder}/{self._write_count}"
        machine = self._dice.choice(WRITERS)
        (entrance,) = self._dice.choices(ENTRANCES, [_ENTRANCE_WEIGHTS[each] for each in ENTRANCES])
        data = self._dice.randbytes(size_bytes)
        old, new = (pool.write(machine, entrance, path, data) for pool in self._pools)
        write = Write(path, size_bytes, entrance, machine, old, new)
        self.phases[-1].writes.append(write)
        self._unaudited.append(write)
        return write

    def _wait_for_rest(self):
        """Wait until the plans and the copies of both pools have not changed for a while."""
        last_progress = None
        changed_at = time.monotonic()

        def is_at_rest():
            nonlocal last_progress, changed_at
            progress = [pool.read_progress() for pool in self._pools]
            if progress != last_progress or None in progress:
                last_progress = progress
                changed_at = time.monotonic()
                return False
            lacks_blocks = any(node.missing_count for nodes in progress for node in nodes)
            return time.monotonic() - changed_at >= (_STUCK_SECONDS if lacks_blocks else _REST_SECONDS)

        def explain():
            return f"\nThe old pool:\n{self._old.describe()}\nThe new pool:\n{self._new.describe()}"

        wait_for(is_at_rest, what="both pools to come to rest", explain=explain, pause_seconds=1)

    def _audit(self):
        """Find out which of the writes since the last audit are safe. All machines must be on.

        A reading can miss a block that its node is just moving, so the disks are read again while a write is missing.
        """
        for _ in range(_AUDIT_COUNT_MAX):
            old_files = self._old.safe_files()
            new_files = self._new.safe_files()
            self.held_bytes = max(self.held_bytes, sum(old_files.values()))
            for write in self._unaudited:
                write.old.is_safe |= write.path in old_files
                write.new.is_safe |= write.path in new_files
            answers = [answer for write in self._unaudited for answer in (write.old, write.new)]
            if all(answer.is_safe or answer.refusal for answer in answers):
                break
            self._wait_for_rest()
        self._unaudited.clear()
