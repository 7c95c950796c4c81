"""The rules by which the part `lived-in` judges two versions, on records that are made by hand."""

from dataclasses import replace

import pytest
from lived_in.announcements import ANNOUNCEMENTS, Announcement, find_announcements, read_upgrade_page
from lived_in.verdict import MORE_CPU, REFUSED, UNSAFE, Answer, Phase, Verdict, Write

import ralnode

HELD_BYTES = 1000
SAFE = Answer(0.1, 0, is_safe=True)
NO_ROOM = Answer(0.1, 0, refusal="The pool is full.")
WITHOUT_COPIES = Answer(0.1, 0)
EARLIER = Announcement("0.5.0", "Writes are refused 5 % earlier.", "%", 5)
DEARER = Announcement("0.5.0", "A note takes 3 times the CPU.", "times", 3, "notes")


def write_at(percent, old, new):
    level_bytes = round(HELD_BYTES * percent / 100)
    answers = [replace(answer, level_bytes=level_bytes) for answer in (old, new)]
    return Write("home/1", 20, "webdav", "attic", *answers)


def phase_of(*writes, name="notes", is_machine_off=False, old_seconds=10, new_seconds=10):
    return Phase(name, is_machine_off, list(writes), old_seconds, new_seconds)


def kinds_found(*phases, announcements=()):
    return [finding.kind for finding in Verdict(phases, HELD_BYTES, announcements).findings()]


@pytest.mark.parametrize(
    ("old_seconds", "new_seconds", "kinds"),
    [(10, 20, []), (10, 20.1, [MORE_CPU]), (10, 1, []), (0.3, 1.2, []), (0.3, 1.4, [MORE_CPU])],
)
def test_a_phase_may_take_twice_the_cpu_or_one_second_more(old_seconds, new_seconds, kinds):
    assert kinds_found(phase_of(old_seconds=old_seconds, new_seconds=new_seconds)) == kinds


def test_a_long_phase_does_not_hide_a_dear_one():
    long = phase_of(name="filling", old_seconds=100, new_seconds=50)
    dear = phase_of(old_seconds=2, new_seconds=6)
    (finding,) = Verdict([long, dear], HELD_BYTES).findings()
    assert str(finding) == 'too much CPU time in the phase "notes": 6.0 s is over 2 times 2.0 s'


@pytest.mark.parametrize(("extra_count", "kinds"), [(1, [MORE_CPU]), (2, [])])
def test_cpu_times_are_not_compared_if_only_the_new_version_took_many_writes(extra_count, kinds):
    writes = [write_at(80, NO_ROOM, SAFE)] * extra_count + [write_at(80, SAFE, SAFE)] * 3
    phase = phase_of(*writes, new_seconds=30)
    assert kinds_found(phase) == kinds
    assert ("unequal" in Verdict([phase], HELD_BYTES).table()) == (not kinds)


@pytest.mark.parametrize(
    ("old", "new", "kinds"),
    [
        (SAFE, SAFE, []),
        (SAFE, NO_ROOM, [REFUSED]),
        (SAFE, WITHOUT_COPIES, [UNSAFE]),
        (NO_ROOM, NO_ROOM, []),
        (NO_ROOM, SAFE, []),
        (WITHOUT_COPIES, NO_ROOM, []),
    ],
)
def test_the_new_version_must_keep_each_write_that_the_old_one_stored_safely(old, new, kinds):
    assert kinds_found(phase_of(write_at(80, old, new))) == kinds


def test_elapsed_time_is_not_judged():
    assert kinds_found(phase_of(write_at(80, NO_ROOM, replace(NO_ROOM, seconds=200)))) == []


@pytest.mark.parametrize(
    ("percent", "announcements", "kinds"),
    [
        (98.5, [], []),
        (98.3, [], [REFUSED]),
        (93.5, [EARLIER], []),
        (93.3, [EARLIER], [REFUSED]),
        (98, [DEARER], [REFUSED]),
    ],
)
def test_a_refusal_is_excused_only_within_the_noise_and_the_announced_bound(percent, announcements, kinds):
    assert kinds_found(phase_of(write_at(percent, SAFE, NO_ROOM)), announcements=announcements) == kinds


def test_announced_refusals_excuse_neither_cpu_time_nor_missing_copies():
    phase = phase_of(write_at(97, SAFE, WITHOUT_COPIES), new_seconds=21)
    assert kinds_found(phase, announcements=[replace(EARLIER, phase="notes")]) == [MORE_CPU, UNSAFE]


def test_a_refusal_while_a_machine_is_off_needs_an_announcement_for_that_phase():
    phase = phase_of(write_at(97, SAFE, NO_ROOM), is_machine_off=True)
    assert kinds_found(phase, announcements=[EARLIER]) == [REFUSED]
    assert kinds_found(phase, announcements=[replace(EARLIER, phase="notes")]) == []


def test_announced_cpu_time_is_excused_only_in_its_phase_and_up_to_its_bound():
    assert kinds_found(phase_of(new_seconds=30), announcements=[DEARER]) == []
    assert kinds_found(phase_of(new_seconds=31), announcements=[DEARER]) == [MORE_CPU]
    assert kinds_found(phase_of(), phase_of(name="filling", new_seconds=30), announcements=[DEARER]) == [MORE_CPU]


def test_an_announcement_for_an_unknown_phase_is_an_error():
    with pytest.raises(ValueError, match='no phase "notes"'):
        Verdict([phase_of(name="filling")], HELD_BYTES, [DEARER])


def manual_with(sentence, after="0.5.0"):
    return f"# Upgrading\n\n## What changes after {after}\n\n- {sentence}\n\n## Going back\n"


@pytest.mark.parametrize(
    ("old", "new", "found"),
    [("0.5.0", "0.6.0", [EARLIER]), ("0.4.0", "0.10.0", [EARLIER]), ("0.6.0", "0.7.0", []), ("0.4.0", "0.5.0", [])],
)
def test_an_announcement_counts_only_across_its_release(old, new, found):
    assert find_announcements(manual_with("Writes are refused\n  5 % earlier."), old, new, (EARLIER,)) == found


def test_a_sentence_that_is_not_listed_excuses_nothing():
    assert find_announcements(manual_with("Writes may be refused 50 % earlier."), "0.5.0", "0.6.0", ()) == []


@pytest.mark.parametrize(
    ("manual", "announcement", "complaint"),
    [
        (manual_with("Writes may be refused earlier."), EARLIER, "does not say"),
        (manual_with(EARLIER.sentence, after="0.4.0"), EARLIER, "does not say"),
        (manual_with(EARLIER.sentence), replace(EARLIER, bound=50), "bound of 50 %"),
        (manual_with("Writes are slower."), replace(DEARER, sentence="Writes are slower."), "bound of 3 times"),
        (manual_with(DEARER.sentence), replace(DEARER, phase=""), "must name its phase"),
    ],
    ids=["other words", "other section", "other bound", "no bound", "no phase"],
)
def test_an_announcement_must_be_explicit_and_stand_in_its_section(manual, announcement, complaint):
    with pytest.raises(ValueError, match=complaint):
        find_announcements(manual, "0.5.0", "0.6.0", (announcement,))


def test_every_listed_announcement_stands_in_the_manual():
    manual = read_upgrade_page()
    assert find_announcements(manual, "0.1.0", ralnode.__version__) == list(ANNOUNCEMENTS)
