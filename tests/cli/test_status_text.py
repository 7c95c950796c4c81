"""What `status` and `add` promise: the check of all blocks, the room that is left, the copies there will be."""

from __future__ import annotations

import io
from dataclasses import replace

import pytest
from page.status import node
from rich.console import Console

from ralnode.api import CheckStatus, ClusterStatus, EntryStatus, Health, Liveness, NodeStatus
from ralnode.api.problems import Problem, ProblemKind
from ralnode.api.status import NodeWarning
from ralnode.api.tree_answers import LogAnswer, VersionLine
from ralnode.cli.commands.add import format_added
from ralnode.cli.console import console as standard_output
from ralnode.cli.render import files, status
from ralnode.cli.render.nodes import table as node_table
from ralnode.cli.text import format_time
from ralnode.engine.health.status_builder import with_problems
from ralnode.protocol.adds import AddedAnswer
from ralnode.text.times import parse_time

HOUR_MS = 3_600_000
STATUS = ClusterStatus("", Health.HEALTHY, "id", "g", "p", "", True, (), (), 0, 0, None, (), 100 * HOUR_MS, "1")


@pytest.mark.parametrize(
    ("check", "line"),
    [
        (CheckStatus("running", 1234, 5000), "1,234 of 5,000 blocks on this machine checked so far"),
        (
            CheckStatus("paused", 1, 5, 2),
            "1 of 5 blocks on this machine checked so far, 2 damaged (paused: ralnode verify --resume)",
        ),
        (CheckStatus("done", 5, 5, 0, 98 * HOUR_MS), "This machine's blocks were last checked 2 h ago."),
        (
            CheckStatus("idle", 0, 0, 2, 98 * HOUR_MS),
            "This machine's blocks were last checked 2 h ago, 2 damaged.",
        ),
    ],
)
def test_the_status_tells_how_far_it_is_or_when_it_was_last(check: CheckStatus, line: str) -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    console.print(status.overview(replace(STATUS, check=check)))
    assert line in console.export_text().splitlines()


def test_before_the_first_one_the_status_says_nothing_of_it() -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    console.print(status.overview(STATUS))
    assert "checked" not in console.export_text()


def test_the_status_lists_only_files_that_need_attention() -> None:
    fine = EntryStatus("fine", 10**6, 1, 2, Health.TOO_FEW_MACHINES, is_folder=False, changed_unix_ms=0)
    lost = [replace(fine, name=f"lost {number}", health=Health.UNAVAILABLE) for number in range(12)]
    console = Console(width=80, file=io.StringIO(), record=True)
    console.print(status.overview(replace(STATUS, entries=(fine, *reversed(lost)))))
    lines = console.export_text().splitlines()
    assert [line.split("  ")[0] for line in lines if "unavailable" in line] == [f"lost {number}" for number in range(5)]
    assert "... and 7 more" in lines
    assert "13 files, 13.0 MB: ralnode ls" in lines


def test_the_status_does_not_send_people_to_the_trash_for_machines_that_are_off() -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    nodes = (node("attic"), node("cellar", liveness=Liveness.DEAD))
    console.print(status.overview(replace(STATUS, nodes=nodes, trash_bytes=10**6)))
    assert "Too few machines are online for 2 copies of new files.\n" in console.export_text()


def test_the_log_shows_how_to_bring_back_the_version_before() -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    old = VersionLine("a", HOUR_MS, 2 * HOUR_MS, 9 * HOUR_MS, "added", 1, "attic", "")
    console.print(files.log(LogAnswer("a", (replace(old, born_unix_ms=2 * HOUR_MS, ended_unix_ms=0), old))))
    assert f"undelete a@{format_time(HOUR_MS).replace(' ', 'T')}" in console.export_text()


def test_the_log_of_a_folder_leads_to_the_moment_before_its_latest_loss() -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    deleted = VersionLine("docs/old", HOUR_MS, 5 * HOUR_MS, 9 * HOUR_MS, "deleted", 1, "", "")
    later = VersionLine("docs/new", 3 * HOUR_MS, 0, 0, "added", 1, "attic", "")
    console.print(files.log(LogAnswer("docs", (deleted, later))))
    suggested_ms = parse_time(console.export_text().split("undelete docs@")[1].split()[0], 0)
    assert later.born_unix_ms <= suggested_ms < deleted.ended_unix_ms


def test_a_long_log_leads_to_its_earlier_changes_and_restores_the_time_asked_for() -> None:
    def suggested_ms(answer: LogAnswer, command: str) -> int:
        console = Console(width=300, file=io.StringIO(), record=True)
        console.print(files.log(answer))
        return parse_time(console.export_text().split(f"{command} docs@")[1].split()[0], 0)

    lines = tuple(VersionLine(f"docs/{n}", HOUR_MS - n, 5 * HOUR_MS, 0, "added", 1, "attic", "") for n in range(40))
    assert suggested_ms(LogAnswer("docs", lines), "log") == lines[30].born_unix_ms
    assert suggested_ms(LogAnswer("docs", lines[:1] * 40), "log") == HOUR_MS - 1
    assert suggested_ms(LogAnswer("docs", lines, 2 * HOUR_MS), "undelete") == 2 * HOUR_MS


def test_the_log_leads_to_a_version_that_lasted_a_moment_and_gives_the_former_name() -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    brief = VersionLine("b", HOUR_MS + 100, HOUR_MS + 700, 9 * HOUR_MS, "renamed", 1, "attic", "", "a")
    console.print(files.log(LogAnswer("b", (brief,))))
    text = console.export_text()
    assert brief.born_unix_ms <= parse_time(text.split("undelete b@")[1].split()[0], 0) < brief.ended_unix_ms
    assert "b (was a)" in text


def test_what_go_sends_for_no_date_can_be_shown() -> None:
    assert format_time(-62_135_596_800_000) == ""


def test_where_no_second_machine_is_on_the_status_promises_no_room() -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    console.print(status.overview(STATUS))
    assert "There is no room for more files with 2 copies." in console.export_text()


@pytest.mark.parametrize(
    ("machine_count", "line"),
    [(4, "only 4 machines: 4 copies for now"), (1, "only 1 machine: 1 copy for now"), (9, "")],
)
def test_more_copies_than_machines_are_not_promised(machine_count: int, line: str) -> None:
    answer = AddedAnswer("x9", 1000, 1, 1, 9, False, False, machine_count=machine_count)
    assert [told for told in format_added(answer).splitlines() if "machine" in told] == [line] * bool(line)


def test_what_is_not_known_is_not_called_nothing() -> None:
    silent = NodeStatus("x", "desk", False, Liveness.DEAD, "", 10**9, 5, "", "", "", "", 24, 0, 24, 0, 0, 0.0, None)
    unknown = replace(silent, name="lap", liveness=Liveness.ALIVE, activity="online", capacity_bytes=0)
    console = Console(width=300, file=io.StringIO(), record=True)
    console.print(status.overview(replace(STATUS, nodes=(silent, unknown))))
    desk, lap = (
        next(line for line in console.export_text(clear=False).splitlines() if line.startswith(name))
        for name in ("desk", "lap")
    )
    assert " of " in desk and " of " not in lap


@pytest.mark.slow
def test_the_log_shows_all_changes_of_the_moment_that_its_next_page_leaves_out() -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    lines = tuple(VersionLine(f"docs/{n}.txt", HOUR_MS - n // 35, 0, 0, "added", 1, "attic", "") for n in range(40))
    console.print(files.log(LogAnswer("docs", lines)))
    assert console.export_text().count(".txt") == 35
    console.print(files.log(LogAnswer("docs", lines[:1] * 1000)))
    assert "may have more changes" in console.export_text()


def test_in_a_pipe_one_long_name_does_not_pad_the_other_lines(capsys: pytest.CaptureFixture[str]) -> None:
    def printed(*names: str) -> list[str]:
        lines = tuple(VersionLine(f"docs/{name}", HOUR_MS, 0, 0, "added", 1, "attic", "") for name in names)
        standard_output().print(files.log(LogAnswer("docs", lines)))
        return [line.rstrip() for line in capsys.readouterr().out.splitlines()]

    long = "[red]" + "n" * 200
    found = printed("a", "写真", long)
    assert found.pop(3).split()[2:] == ["added", f"docs/{long}", "1", "B", "attic"]
    assert found == printed("a", "写真")


def table_lines(*nodes: NodeStatus) -> list[str]:
    out = io.StringIO()
    Console(file=out, width=100).print(node_table(nodes))
    return [" ".join(line.split()) for line in out.getvalue().splitlines()]


def test_a_node_without_files_has_used_nothing() -> None:
    assert table_lines(node("attic", copy_bytes=0, used_bytes=50_600_000))[1].endswith(" 0 B of 1.0 TB")


def test_what_is_sent_to_a_machine_is_shown_as_its_input() -> None:
    head, row, *note = table_lines(node("cellar", send_bytes_per_second=442_000, receive_bytes_per_second=0))
    assert head.endswith(" IN") and row.endswith("442 kB/s")
    assert "with this one" in " ".join(note)


@pytest.mark.parametrize("liveness", [Liveness.ALIVE, Liveness.DEAD])
def test_each_problem_is_named_once_even_if_the_headline_has_no_room_for_it(liveness: Liveness) -> None:
    problem = Problem("jam", words=ProblemKind("jam", "tape is jammed", "tapes are jammed", "free it"))
    nodes = tuple(node(name, problems=(problem,), liveness=liveness) for name in ("cellar", "desk", "shed"))
    console = Console(width=300, file=io.StringIO(), record=True)
    console.print(status.overview(with_problems(replace(STATUS, nodes=nodes))))
    text = console.export_text()
    assert text.count("1 tape is jammed") == 3
    assert "shed: 1 tape is jammed" in text


def test_each_problem_and_its_cause_are_shown_once() -> None:
    problems = (
        Problem("clock wrong", text="its clock is 2 h behind"),
        Problem("left out", text="snow.jpg"),
        Problem("disk gone", text="/mnt/red"),
    )
    cellar = node(
        "cellar", problems=problems, warnings=(NodeWarning("its clock is 2 h behind"), NodeWarning("upgrade it"))
    )
    console = Console(width=300, file=io.StringIO(), record=True)
    console.print(status.overview(with_problems(replace(STATUS, nodes=(cellar,)))))
    text = console.export_text()
    assert [(text.count(each.summary), text.count(each.text)) for each in problems] == [(1, 1)] * 3
    assert "cellar: upgrade it\n" in text


def test_a_plugins_words_can_be_sent_even_if_they_quote_an_undecodable_file_name():
    ProblemKind("odd tape", "tape is odd", "tapes are odd", "look in /mnt/\udcff").register()
    assert Problem("odd tape").with_words().advice.encode() == b"look in /mnt/?"


@pytest.mark.parametrize(("health", "is_promised"), [(Health.UNCOPIED, True), (Health.NO_ROOM, False)])
def test_copies_without_room_are_not_announced_as_bytes_to_copy(health: Health, *, is_promised: bool) -> None:
    console = Console(width=300, file=io.StringIO(), record=True)
    console.print(status.overview(replace(STATUS, health=health, deficit_bytes=133_000_000)))
    assert ("133 MB to copy" in console.export_text()) == is_promised
