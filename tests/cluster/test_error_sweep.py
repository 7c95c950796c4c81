"""Each file operation of a fixed workload fails or hangs in turn, on a real node (tests/support/chaos/sweep.py).

| `RALNODE_SWEEP_…` | | default |
|---|---|---|
| `CASE` | the name of one case, which is then run alone | |
| `ONLY` | a regular expression; the whole sweep then runs every case whose name matches, such as `sync:names.db` | |
| `SEED` | chooses the sample, and the error that each call gets in the whole sweep | 0 |
| `WORKERS` | how many cases run side by side | 6 |

`pytest -s` shows each complaint at once. The tally follows, with the node's log for each complaint.
"""

import os
import re
import shutil
from random import Random

import pytest
from chaos.sweep import Case, Sweep, all_cases, one_for_each_call, share_of
from harness import release_parts

CASE = os.environ.get("RALNODE_SWEEP_CASE", "")
ONLY = os.environ.get("RALNODE_SWEEP_ONLY", "")
SEED = int(os.environ.get("RALNODE_SWEEP_SEED", "0"))
WORKER_COUNT = int(os.environ.get("RALNODE_SWEEP_WORKERS", "6"))
SHARE_COUNT = 1 if ONLY else len(release_parts.numbered("sweep"))
SAMPLE_COUNT = 14
FAILED_ONCE = (
    "put/write:names.db-wal:2/ENOSPC/disk",
    "read/fstat:segments/N.car:1/EIO/once",
    "put/sync:names.db-wal:1/EIO/disk",
    "start/rename:watched.json:1/hang/file",
)

pytestmark = pytest.mark.skipif(not shutil.which("cc"), reason="no C compiler")


def check(sweep, cases):
    tally = sweep.run(cases, print)
    print(tally, *tally.logs.values(), sep="\n")
    if tally.complaints:
        pytest.fail(f"{tally}\nTo repeat one: RALNODE_SWEEP_CASE=NAME pytest -s {__file__} -k sample", pytrace=False)
    # A background call may not recur, so its fault never strikes. By chance, a small sample may have many such calls.
    is_small = len(cases) <= SAMPLE_COUNT + len(FAILED_ONCE)
    assert tally.struck.total() > (0.5 if is_small else 0.8) * len(cases), tally


@pytest.mark.needs_plugin("watch")
@pytest.mark.timeout(900)
def test_a_sample_of_failing_file_operations_is_named_and_loses_nothing():
    with Sweep(1 if CASE else min(3, WORKER_COUNT)) as sweep:
        if CASE:
            check(sweep, [Case.parse(CASE)])
        else:
            sample = Random(SEED).sample(one_for_each_call(all_cases(sweep.trace()), SEED), SAMPLE_COUNT)
            check(sweep, [*map(Case.parse, FAILED_ONCE), *sample])


@pytest.mark.needs_plugin("watch")
@pytest.mark.release
@pytest.mark.timeout(6 * 3600 if ONLY else 2 * 3600)
@pytest.mark.parametrize("share", release_parts.dealt_out(range(1, SHARE_COUNT + 1), "sweep"))
def test_every_failing_file_operation_is_named_and_loses_nothing(share):
    with Sweep(WORKER_COUNT) as sweep:
        calls = all_cases(sweep.trace())
        matching = [case for cases in calls for case in cases if re.search(ONLY, str(case))]
        cases = matching if ONLY else one_for_each_call(calls, SEED)
        check(sweep, [case for case in cases if share_of(case, SHARE_COUNT) == share])


def test_each_call_is_in_one_share_whatever_its_error_and_its_place_in_the_trace():
    writes = ["write names.db 4"] * 60
    shares = {}
    for trace in ({"put": writes}, {"put": ["sync names.db 8", *writes]}):
        for cases in all_cases(trace):
            for case in cases:
                shares.setdefault((case.call, case.number), set()).add(share_of(case, 6))
    assert all(len(found) == 1 for found in shares.values())
    assert set().union(*shares.values()) == {1, 2, 3, 4, 5, 6}
