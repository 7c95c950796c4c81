"""The part `lived-in` of the release check: this checkout and the last release go through the same history.

    RALNODE_LIVED_OLD=COMMIT    the old version, in place of the last release
    RALNODE_LIVED_NEW=COMMIT    the new version, in place of this checkout
    RALNODE_LIVED_SEED=NUMBER   another history; the default is 1

tests/support/lived_in/ has the history and the rules.
"""

import os
import random
import re
import shutil
import subprocess
import sys
import time
from typing import NamedTuple

import pytest
from chaos import shim
from lived_in.announcements import find_announcements, read_upgrade_page
from lived_in.history import History, choose_capacities
from lived_in.pool import LivedPool
from lived_in.verdict import Verdict
from mounting.mounts import needs_fuse
from pools.spawned_node import SOURCE
from releases.installed import RELEASES, ROOT, release

import ralnode


class Version(NamedTuple):
    name: str
    number: str
    program: tuple[str, ...]


def git(*arguments):
    done = subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, text=True)
    assert done.returncode == 0, f"git {' '.join(arguments)} has failed: {done.stderr}"
    return done.stdout.strip()


def install(revision):
    """Install a commit under its hash, since the name of a branch would find an outdated installation in the cache."""
    commit = git("rev-parse", "--short=8", "--verify", f"{revision}^{{commit}}")
    number = re.search(r'__version__ = "(.*)"', git("show", f"{commit}:ralnode/__init__.py"))[1]
    return Version(commit, number, release(commit))


def choose_versions():
    old = install(os.environ.get("RALNODE_LIVED_OLD") or RELEASES[-1])
    if revision := os.environ.get("RALNODE_LIVED_NEW"):
        return old, install(revision)
    return old, Version("this checkout", ralnode.__version__, SOURCE)


@pytest.mark.release(reason="it takes minutes, and matters only for a release")
@pytest.mark.skipif(not shutil.which("cc"), reason="a C compiler is missing: apt-get install gcc")
@needs_fuse
@pytest.mark.executable
@pytest.mark.timeout(2700)
def test_a_lived_in_pool_is_no_worse_than_with_the_last_release(tmp_path, capsys):
    began = time.monotonic()

    def show(text):
        with capsys.disabled():
            print(text, file=sys.stderr, flush=True)  # a worker of xdist discards its standard output

    def show_phase(name):
        show(f"{time.monotonic() - began:4.0f} s  {name}")

    old, new = choose_versions()
    announcements = find_announcements(read_upgrade_page(), old.number, new.number)
    seed = int(os.environ.get("RALNODE_LIVED_SEED") or 1)
    dice = random.Random(seed)
    capacities = choose_capacities(dice)
    library = shim.build(tmp_path)
    show(f"\nold: {old.number} ({old.name}); new: {new.number} ({new.name}); seed: {seed}")
    show(f"capacities in bytes: {capacities}")
    with (
        LivedPool(old.program, capacities, library) as old_pool,
        LivedPool(new.program, capacities, library) as new_pool,
    ):
        history = History(old_pool, new_pool, dice, show_phase)
        history.play()

    verdict = Verdict(history.phases, history.held_bytes, announcements)
    show(f"\n{verdict.table()}")
    if findings := verdict.findings():
        pytest.fail("\n".join(map(str, findings)), pytrace=False)
