"""The record of a history that two versions have shared, and the rules that judge it. Nothing here does IO."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from lived_in.announcements import Announcement

CPU_RATIO_MAX = 2.0
CPU_NOISE_SECONDS = 1.0
"""A smaller difference in a phase proves nothing, since one periodic task or one eviction can cost as much."""
ROOM_NOISE_PERCENT = 1.6
"""Two pools of one version can differ by this much in what they hold. A node keeps its offer while its room is up to two
steps larger, and a step is a 128th of the offer.
"""

MORE_CPU = "too much CPU time"
REFUSED = "refused what the old version stored safely"
UNSAFE = "acknowledged, but not whole with its copies"


@dataclass
class Answer:
    """What one version did with one write."""

    seconds: float
    """The elapsed time. It is shown but never judged, because it depends on the load of the computer."""
    level_bytes: int
    """The size of the pool's files plus this write, without the trash."""
    refusal: str = ""
    is_safe: bool = False
    """Whether the write was acknowledged, and later found whole with its copies."""


@dataclass
class Write:
    path: str
    size_bytes: int
    entrance: str
    machine: str
    old: Answer
    new: Answer


@dataclass
class Phase:
    name: str
    is_machine_off: bool = False
    writes: list[Write] = field(default_factory=list)
    old_cpu_seconds: float = 0.0
    new_cpu_seconds: float = 0.0

    def missed_writes(self) -> list[Write]:
        """Return the writes that only the old version has stored safely."""
        return [write for write in self.writes if write.old.is_safe and not write.new.is_safe]

    def has_equal_work(self) -> bool:
        """Tell whether the CPU times can be compared.

        They cannot if the new version stored more than a quarter of the writes while the old one refused them.
        """
        extra = [write for write in self.writes if write.old.refusal and not write.new.refusal]
        return 4 * len(extra) <= len(self.writes)


@dataclass(frozen=True)
class Finding:
    phase: str
    kind: str
    detail: str

    def __str__(self) -> str:
        return f'{self.kind} in the phase "{self.phase}": {self.detail}'


class Verdict:
    """Judges each phase of a history by itself. `held_bytes` is the most that the old version has held with all copies."""

    def __init__(self, phases: Sequence[Phase], held_bytes: int, announcements: Sequence[Announcement] = ()) -> None:
        names = {phase.name for phase in phases}
        for each in announcements:
            if each.phase and each.phase not in names:
                raise ValueError(f'the history has no phase "{each.phase}" for the sentence: {each.sentence}')
        self._phases = phases
        self._held_bytes = held_bytes
        self._announcements = announcements

    def findings(self) -> list[Finding]:
        found: list[Finding] = []
        for phase in self._phases:
            found += self._judge_cpu(phase)
            found += self._judge_writes(phase)
        return found

    def table(self) -> str:
        """Return one line for each phase, with the figures of the old and the new version side by side."""
        row = "{:34} {:>6} {:>7} {:>7} {:>6} {:>8} {:>5} {:>9} {:>8} {:>8} {:>8}"
        lines = [
            row.format("", "", "CPU s", "", "", "refused", "", "only old", "of them", "slowest", "refusal"),
            row.format("phase", "writes", "old", "new", "ratio", "old", "new", "is safe", "excused", "old s", "new s"),
        ]
        for phase in self._phases:
            ratio = f"{phase.new_cpu_seconds / phase.old_cpu_seconds:.2f}" if phase.has_equal_work() else "unequal"
            cpu = f"{phase.old_cpu_seconds:.1f}", f"{phase.new_cpu_seconds:.1f}", ratio
            old_waits = [write.old.seconds for write in phase.writes if write.old.refusal]
            new_waits = [write.new.seconds for write in phase.writes if write.new.refusal]
            missed = phase.missed_writes()
            excused = [write for write in missed if self._is_excused(phase, write)]
            counts = len(old_waits), len(new_waits), len(missed), len(excused)
            slowest = [f"{max(waits):.1f}" if waits else "-" for waits in (old_waits, new_waits)]
            lines.append(row.format(phase.name, len(phase.writes), *cpu, *counts, *slowest))
        lines.append(f"The old version has held {self._held_bytes / 1e6:.1f} MB with all copies.")
        lines += [f"Announced: {each.sentence}" for each in self._announcements]
        return "\n".join(lines)

    def _judge_cpu(self, phase: Phase) -> Iterator[Finding]:
        ratio_max = max(CPU_RATIO_MAX, math.prod(self._announced_bounds(phase, "times")))
        allowed_seconds = max(ratio_max * phase.old_cpu_seconds, phase.old_cpu_seconds + CPU_NOISE_SECONDS)
        if phase.new_cpu_seconds > allowed_seconds and phase.has_equal_work():
            detail = f"{phase.new_cpu_seconds:.1f} s is over {ratio_max:g} times {phase.old_cpu_seconds:.1f} s"
            yield Finding(phase.name, MORE_CPU, detail)

    def _judge_writes(self, phase: Phase) -> Iterator[Finding]:
        missed = [write for write in phase.missed_writes() if not self._is_excused(phase, write)]
        refused = [write for write in missed if write.new.refusal]
        unsafe = [write for write in missed if not write.new.refusal]
        if refused:
            yield Finding(phase.name, REFUSED, self._describe(refused))
        if unsafe:
            yield Finding(phase.name, UNSAFE, self._describe(unsafe))

    def _is_excused(self, phase: Phase, write: Write) -> bool:
        """Tell whether a write lay so near the brim that noise or an announcement explains why it was missed."""
        excused_percent = ROOM_NOISE_PERCENT
        if write.new.refusal:
            excused_percent += sum(self._announced_bounds(phase, "%"))
        return self._level_percent(write) > 100 - excused_percent

    def _announced_bounds(self, phase: Phase, unit: str) -> list[float]:
        bounds = []
        for each in self._announcements:
            covers_phase = each.phase == phase.name if each.phase else not phase.is_machine_off
            if each.unit == unit and covers_phase:
                bounds.append(each.bound)
        return bounds

    def _level_percent(self, write: Write) -> float:
        return 100 * write.new.level_bytes / self._held_bytes

    def _describe(self, writes: list[Write]) -> str:
        first = writes[0]
        entrances = ", ".join(sorted({write.entrance for write in writes}))
        where = f"{first.path} ({first.size_bytes:,} bytes) on {first.machine}"
        level = f"{self._level_percent(first):.1f} % full"
        return f"{len(writes)} through {entrances}; the first is {where}, at {level}. {first.new.refusal}".strip()
