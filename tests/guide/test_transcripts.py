"""No block of the guide escapes the transcript runner, and the runner notices output that has changed."""

import pytest
from services.guide_lab import MACHINES, Lab
from services.transcripts import GUIDE, chapters, matches, read_steps


def test_the_contents_list_every_chapter_and_have_no_steps():
    assert sorted([GUIDE / "README.md", *chapters()]) == sorted(GUIDE.iterdir())
    assert list(read_steps((GUIDE / "README.md").read_text())) == []


@pytest.mark.parametrize("chapter", chapters(), ids=lambda chapter: chapter.name)
def test_every_block_is_excused_or_runs_on_a_machine_of_the_lab(chapter):
    machines = {step.machine for step in read_steps(chapter.read_text())}
    assert machines and machines <= set(MACHINES)


@pytest.mark.parametrize(
    "text",
    [
        "```sh\nralnode status\n```",
        "```console\n$ ralnode status\n```",
        "```console\nAll is well.\nnas$ true\n```",
        "  ```console\n  nas$ true\n  ```",
        "    nas$ true",
        "<!-- not run:  -->\n```sh\ntrue\n```",
        "<!-- not run: no internet -->\n```console\nnas$ true\nsent\n```",
        "<!-- wiat on nas: true -->",
    ],
)
def test_a_block_or_comment_that_would_be_passed_over_is_refused(text):
    with pytest.raises(ValueError, match="run"):
        list(read_steps(text))


@pytest.mark.parametrize(
    ("shown", "printed", "is_equal"),
    [
        ("a.jpg  2026-12-01 09:30", "a.jpg 2027-01-02 10:00", True),
        ("saved in 0.3 s (12 MB/s)", "saved in 11 s (900 kB/s)", True),
        ("join ral1abc", "join ral1xyz", True),
        ("from snapshot 7f94fef2.", "from snapshot 0a1b2c3d.", True),
        ("nas ▏········· 7.1 MB of 2.0 TB", "nas ·········· 900 kB of 2.0 TB", True),
        ("[...]\n", "anything", True),
        ("done\n[...]\n", "done\nmore\n", True),
        ("done\n[...]\n", "failed\ndone\n", False),
        ("done\n[...]\n", "", False),
        ("nas ·········· 7.1 MB of 2.0 TB", "nas ·········· 7.1 MB of 1.0 TB", False),
        ("stored on 2 machines", "stored on 3 machines", False),
        ("a.jpg 4.2 MB", "a.jpg 4.1 MB", False),
        ("kept for 30 days", "kept for 7 days", False),
        ("a" * 64, "b" * 64, False),
        ("done\n", "done\nwarning\n", False),
        ("", "warning\n", False),
    ],
)
def test_only_volatile_parts_may_differ(shown, printed, is_equal):
    assert matches(shown, printed) == is_equal


@pytest.fixture
def follow(tmp_path):
    """Return a function that follows a page on two machines that are merely shells, and returns the page afterwards."""
    for name in ("nas", "attic"):
        (tmp_path / name).write_text(f'#!/bin/sh\ncd {tmp_path}; machine={name} exec bash -c "$1"\n')
        (tmp_path / name).chmod(0o755)

    def follow_text(text, **options):
        (tmp_path / "page.md").write_text(text)
        Lab(tmp_path).follow(tmp_path / "page.md", **options)
        return (tmp_path / "page.md").read_text()

    return follow_text


def test_recording_writes_what_each_machine_printed_and_the_page_then_passes(follow):
    page = "Text.\n```console\nnas$ echo $machine\n{}attic$ echo \\\n  $machine >&2\n{}nas$ seq 9\n1\n[...]\n```\n"
    recorded = follow(page.format("stale\n", ""), is_recording=True)
    assert recorded == page.format("nas\n", "attic\n") == follow(recorded)


def test_files_are_saved_codes_are_copied_and_questions_are_answered(follow):
    page = (
        f"<!-- save on nas: code -->\n```text\nral1{'a' * 30}\n```\n<!-- exit: 3 -->\n```console\nnas$ cat code\n"
        "attic$ read -p 'Sure? [y/N]: ' && grep -c CODE code && exit 3\n```\n"
    )
    assert follow(page, is_recording=True).endswith("Sure? [y/N]: y\n1\n```\n")


@pytest.mark.parametrize(
    "text",
    [
        "```console\nnas$ echo new\nold\n```",
        "```console\nnas$ false | cat\n[...]\n```",
        "<!-- exit: 1 -->\n```console\nnas$ true\n```",
        "<!-- meanwhile on nas: false; true -->",
    ],
)
def test_other_output_or_another_exit_code_fails(follow, text):
    with pytest.raises(AssertionError, match=r"exit code|- old\n\+ new"):
        follow(text)
