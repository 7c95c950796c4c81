"""The orders in which three machines go off and on, and what the running ones can know. It imports nothing of ralnode.

A night is a text of steps, which begins and ends with all machines on. "-xy" switches x and y off together, and "+z"
switches z on. A file is written before each step that switches off, on the last machine that the step names.
"""

from itertools import permutations
from random import Random

ROLES = "xyz"
_RANDOM_STEPS = 8
_CHOSEN = (
    "-xy -z +xy +z",  # The last writer stays away.
    "-xy +x +y",  # One machine stays on, so there is no reason for an alarm.
    "-z -x +z -y -z +xy +z",  # Only y has witnessed the last writer's run.
    "-z -xy +z -z +xy +z",  # Nobody has witnessed it.
    "-z -x -y +xz -x -z +xy +z",  # The witness had its own doubt at that time.
    "-xy -z +xy -xy +xy +z",  # The doubt must outlast a restart.
)
_EVERY_ORDER = tuple(
    f"{evening} +{first} +{second} +{third}"
    for evening in ("-x -y -z", "-xy -z", "-x -yz")
    for first, second, third in permutations(ROLES)
)
_LISTED = (*_CHOSEN, *_EVERY_ORDER, "-xyz +x +y +z")


def night(number):
    """Return the night of this number. After the listed ones come random ones, in which machines also run in between."""
    if number < len(_LISTED):
        return _LISTED[number]
    dice = Random(f"{number}/night")
    off = set()
    steps = []
    for _ in range(_RANDOM_STEPS):
        role = dice.choice(ROLES)
        steps.append(f"+{role}" if role in off else f"-{role}")
        off ^= {role}
    steps += [f"+{role}" for role in dice.sample(sorted(off), len(off))]
    return " ".join(steps)


class Runs:
    """Follows which machines are on, and which of them have seen each other."""

    def __init__(self, hosts):
        self._hosts = frozenset(hosts)
        self.running = set(hosts)
        self._witnessed = set(hosts)
        """The machines whose present run has overlapped with that of another one."""
        self._stayed_on = set(hosts)
        """The machines that have not been off since all were on."""

    @property
    def may_doubt(self):
        """Whether a status may say that changes may be missing. A machine that has stayed on rules that out."""
        return not self._stayed_on

    def is_last_to_run(self, host):
        """Tell whether a machine runs alone, and another one went off knowing that it ran."""
        return self.running == {host} and host in self._witnessed

    def switch_off(self, hosts):
        self.running -= set(hosts)
        self._witnessed -= set(hosts)
        self._stayed_on -= set(hosts)

    def switch_on(self, hosts):
        self.running |= set(hosts)
        if len(self.running) > 1:
            self._witnessed |= self.running
        if self.running == self._hosts:
            self._stayed_on = set(self._hosts)
