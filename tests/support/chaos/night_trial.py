"""A trial whose machines go off and on as `nights` says: `python -m chaos.night_trial FOLDER`, as `campaign` starts it.

After each step, the running machines finish their repair. Only a doubt about an absent machine can then keep them from
being green, and the auditor demands that doubt if they lack a file of the machine that ran last.
"""

import sys
from itertools import count
from pathlib import Path

from pools.spawned_node import end_all

from chaos.auditor import COPIES, GREEN, is_green, is_in_doubt
from chaos.ledger import ABSENT, Change, digest_of
from chaos.nights import ROLES, Runs, night
from chaos.trial import Trial, main

_ENTRANCES = ("cli", "page", "s3", "webdav")
_STEADY_LOOKS = 4
"""A state counts once it has lasted for so many looks. By then each node has noted which peers run."""


class NightTrial(Trial):
    def __init__(self, folder, seed, layout):
        super().__init__(folder, seed, layout)
        self._hosts = sorted({node.host for node in self.nodes})
        self._runs = Runs(self._hosts)
        self._file_numbers = count()

    def run(self, plan):
        self.start()
        for number in plan["nights"]:
            self._play_night(night(number))
        self.finish()

    def _write_first_files(self):
        self._write_on(self._hosts[0])
        self._await_steady_state()

    def _play_night(self, steps):
        hosts = "".join(self._dice.sample(self._hosts, len(ROLES)))
        for step in steps.translate(str.maketrans(ROLES, hosts)).split():
            if step.startswith("-"):
                self._write_on(step[-1])
                self._switch_off(step[1:])
            else:
                self._switch_on(step[1:])
            self.auditor.restart_clocks()
            self._await_steady_state()
        self._settle()
        self.auditor.counts["nights"] += 1

    def _nodes_on(self, hosts):
        return [node for node in self.nodes if node.host in hosts]

    def _switch_off(self, hosts):
        is_orderly = self._dice.random() < 0.5
        self.note(f"FAULT {'shutdown' if is_orderly else 'power cut'}: {' and '.join(hosts)}")
        if is_orderly:
            end_all(self._nodes_on(hosts))
        for node in self._nodes_on(hosts):
            node.kill()
        self._runs.switch_off(hosts)

    def _switch_on(self, hosts):
        self.note(f"mended: switched on {' and '.join(hosts)}")
        for node in self._nodes_on(hosts):
            node.launch()
        self._runs.switch_on(hosts)

    def _write_on(self, host):
        """Write a new file, and wait for its copies if another machine runs."""
        node = self._dice.choice(self._nodes_on(host))
        entrance = self._dice.choice(_ENTRANCES)
        is_by_last = self._runs.is_last_to_run(host)

        def is_accepted():
            path = f"docs/file{next(self._file_numbers)}"
            content = self._pace.randbytes(5_000)
            change = Change(path, ABSENT, digest_of(content), node.name, entrance, is_by_last_to_run=is_by_last)
            self._workload.request(node, change, content, waits=False)
            return self.ledger.latest(path).is_acknowledged

        self._until(is_accepted, f"{node.name} takes no file")
        self.auditor.counts["writes on the last machine to run"] += is_by_last
        self._check_pool()
        self._until(lambda: not self._unsteady(), "a new file does not get its copies")

    def _await_steady_state(self):
        steady_looks = 0

        def has_lasted():
            nonlocal steady_looks
            steady_looks = 0 if self._unsteady() else steady_looks + 1
            return steady_looks >= _STEADY_LOOKS or not self._runs.running

        self._check_pool()
        self._until(has_lasted, "the running machines do not come to rest")

    def _unsteady(self):
        """Say what the running machines still have to do, or return an empty string."""
        if self.auditor.false_green_seconds:
            return "a status is wrongly green"
        running = {node.name for node in self._nodes_on(self._runs.running)}
        for name in sorted(running):
            status = self.auditor.statuses[name]
            if not status:
                return f"{name} does not answer"
            if {each["name"] for each in status["nodes"] if each["liveness"] in ("alive", "suspect")} != running:
                return f"{name} does not know which machines are on"
            if is_in_doubt(status) and not self._runs.may_doubt:
                return f"false alarm: {name} says that changes may be missing, although a machine has stayed on"
            has_only_doubt = is_in_doubt(status) and status["health_without_problems"] in GREEN
            if len(self._runs.running) >= COPIES and not (is_green(status) or has_only_doubt):
                return f"{name} has not finished its repair"
        return ""

    def _describe_pool(self):
        return f"{self._unsteady()}. {super()._describe_pool()}"


if __name__ == "__main__":
    main(Path(sys.argv[1]), NightTrial)
