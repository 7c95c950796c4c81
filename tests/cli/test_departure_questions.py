"""`stop` and `replace` ask first if files would be unreadable, and hold up no script otherwise."""

import sys
from types import SimpleNamespace

import pytest
import typer
from typer.testing import CliRunner

from ralnode.api import UsageError
from ralnode.cli import confirmation
from ralnode.cli.commands import replace, rm, stop


@pytest.fixture
def type_in(monkeypatch):
    """Return a function that runs a command against a node whose previews have these `counts` of unreadable files.

    Without `answers` there is no terminal. The function returns the result, the changes sent and the number of questions.
    """

    def type_in(module, words, counts, answers=None, **more):
        changes, questions, counts = [], [], list(counts)

        def command(name, params=None):
            if not name.startswith("preview"):
                changes.append(name)
                raise typer.Exit
            count = counts.pop(0) if len(counts) > 1 else counts[0]
            return {
                "target": "attic",
                "lines": [],
                "warnings": [f"warned of {count}"],
                "unreadable_count": count,
                **more,
            }

        client = SimpleNamespace(
            command=command, ask=lambda answer, *request: confirmation.from_jsonable(answer, command(*request))
        )
        monkeypatch.setattr(module, "node_client", lambda _: client)
        monkeypatch.setattr(typer, "confirm", lambda text, **_: questions.append(text) or answers[len(questions) - 1])
        app = typer.Typer()
        app.callback()(lambda: monkeypatch.setattr(sys.stdin, "isatty", lambda: answers is not None))
        app.command("it")(module.command)
        return CliRunner().invoke(app, ["it", *words]), changes, len(questions)

    return type_in


@pytest.mark.parametrize(("module", "words"), [(stop, []), (replace, ["attic"])])
@pytest.mark.parametrize(
    ("options", "counts", "answers", "is_done"),
    [
        ([], [0], [], True),
        ([], [0], None, True),
        ([], [None], None, True),
        ([], [3], [False], False),
        ([], [3], [True], True),
        ([], [3, 5], [True, False], False),
        (["--yes"], [3], [], True),
        (["--yes"], [3], None, True),
    ],
)
def test_the_warning_is_always_shown_and_a_loss_needs_consent(
    type_in, module, words, options, counts, answers, is_done
):
    result, changes, question_count = type_in(module, [*words, *options], counts, answers)
    assert f"warned of {counts[-1]}" in result.output
    assert (bool(changes), question_count) == (is_done, len(answers or ()))


def test_without_a_terminal_stop_goes_on_and_replace_needs_yes(type_in):
    result, changes, _ = type_in(stop, [], [3])
    assert "warned of 3" in result.output and changes == ["stop"]
    result, changes, _ = type_in(replace, ["attic"], [3])
    assert isinstance(result.exception, UsageError) and "--yes" in str(result.exception) and not changes


def test_a_person_is_asked_while_the_node_cannot_tell(type_in, monkeypatch):
    monkeypatch.setattr(confirmation, "is_typed_by_hand", lambda: True)
    assert type_in(stop, [], [None], [False])[1:] == ([], 1)


def test_rm_now_erases_only_the_deleted_item_about_which_it_has_asked(type_in):
    assert type_in(rm, ["--now", "note"], [None], [True], deleted_unix_ms=5)[1] == ["erase_deleted"]
