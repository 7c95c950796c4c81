"""Everything that a release offered to scripts is still offered; tests/support/releases/script_surface.py records it."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow
HERE = Path(__file__).parent

REFUSED = {
    "page GET /dashboard/live": "/api/v1/status",
    "socket POST /v1/add-path?path=$HOME/pool.json": "ralnode add --link",
}
"""Steps that no adapter can serve, and the replacement that the refusal names."""

TRANSLATED = {
    "settings gateway.ipfs": {"public", "tls"},
    "settings ui.web": {"sources_shown"},
    "settings planner.rarest": {"batch_percent"},
}
"""Settings that are no fields any more; test_settings.py checks what becomes of each."""

CONFLICTS = {
    "ralnode plan simulate": {".failures[]"},  # an object now
    "page POST /api/v1/actions/remove": {".warnings[]:str"},  # empty: a removal can be undone
    'socket POST /v1/command/foresee {"action":"remove"': {".warnings[]:str"},
    "ralnode plan use random": {".warnings[]:str"},  # empty: the swap turns no member away
}
"""Facts of one release that a later one contradicts, by the start of their subject. The later release counts."""


def parse(text):
    lines = (line.partition("\t") for line in text.splitlines())
    return {subject: set(facts.split()) for subject, _, facts in lines}


def is_offered(fact, facts):
    """Tell whether a fact holds. A key that was null or empty may have any content today."""
    ends = ("",) if fact.endswith(".") else (":", ".", "[")
    return fact in facts or any(each.startswith(fact + end) for each in facts for end in ends)


def find_losses(released, today):
    for subject, facts in released.items():
        excused = TRANSLATED.get(subject, set()).union(*(v for k, v in CONFLICTS.items() if subject.startswith(k)))
        if subject not in today:
            yield from [] if subject in REFUSED or (facts and facts <= excused) else [subject]
        elif lost := sorted(fact for fact in facts - excused if not is_offered(fact, today[subject])):
            yield f"{subject}: {' '.join(lost)}"


@pytest.fixture(scope="module")
def recording():
    script = HERE.parent / "support/releases/script_surface.py"
    done = subprocess.run([sys.executable, "-P", script], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done


@pytest.mark.needs_plugin("watch", "install", "import", "backup", "doctor", "offsite")
@pytest.mark.parametrize("snapshot", sorted((HERE / "scripts").glob("*.txt")), ids=lambda path: path.stem)
def test_nothing_that_a_release_offered_is_gone(recording, snapshot):
    losses = list(find_losses(parse(snapshot.read_text()), parse(recording.stdout)))
    assert not losses, "\n".join(losses)


@pytest.mark.needs_plugin("watch", "install", "import", "backup", "doctor", "offsite")
def test_only_the_listed_steps_are_refused_and_each_names_its_replacement(recording):
    refusals = dict(re.findall(r"^refused: (.*?)\t(.*)$", recording.stderr, re.MULTILINE))
    assert refusals.keys() == REFUSED.keys(), refusals
    for subject, replacement in REFUSED.items():
        assert replacement in refusals[subject]


def test_a_lost_step_a_lost_key_and_another_type_are_noticed():
    released = parse("gone\nkept\t.size:num .name .list[] .lost:str")
    today = parse("kept\t.size:str .names:str .list[].new:num")
    assert list(find_losses(released, today)) == ["gone", "kept: .lost:str .name .size:num"]
