"""Lines for the journal and for people."""

import asyncio
import io
import logging
import os
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TextIO

import pytest

from ralnode.api import UnavailableError
from ralnode.core.process import logs


@pytest.fixture(autouse=True)
def _restore() -> Iterator[None]:
    root, ours = logging.getLogger(), logging.getLogger(logs.ROOT)
    before = root.handlers[:], root.level, ours.level
    yield
    logging.captureWarnings(False)
    root.handlers[:], level, our_level = before[0], before[1], before[2]
    root.setLevel(level)
    ours.setLevel(our_level)


def log_samples(environ: Mapping[str, str], level: str, out: TextIO) -> None:
    logs.set_up(level, environ, out)
    log = logs.logger("node")
    log.debug("d")
    log.info("i %s", 1)
    log.warning("w")
    try:
        raise ValueError("bad")
    except ValueError:
        log.exception("e")
    logs.logger("transport http").info("listens")
    logging.getLogger("somelibrary").info("chatter")
    logging.getLogger("somelibrary").warning("worth knowing")


def lines(level: str = "info") -> list[str]:
    out = io.StringIO()
    log_samples({}, level, out)
    return out.getvalue().splitlines()


def test_every_line_for_the_journal_carries_its_priority(tmp_path: Path) -> None:
    with (tmp_path / "journal").open("w+") as journal:
        found = os.fstat(journal.fileno())
        log_samples({"JOURNAL_STREAM": f"{found.st_dev}:{found.st_ino}"}, "info", journal)
        journal.seek(0)
        shown = journal.read().splitlines()
    assert shown[:4] == ["<6>i 1", "<4>w", "<3>e", "<3>Traceback (most recent call last):"]
    assert shown[-3:] == ["<3>ValueError: bad", "<6>transport http: listens", "<4>somelibrary: worth knowing"]


def test_a_stream_that_is_not_the_journal_s_shows_no_priorities(tmp_path: Path) -> None:
    """A terminal inherits JOURNAL_STREAM from the service that it was started by."""
    with (tmp_path / "other").open("w+") as other:
        log_samples({"JOURNAL_STREAM": "8:1"}, "info", other)
        other.seek(0)
        assert "<6>" not in other.read()
    assert not logs.is_journal({"JOURNAL_STREAM": "8:1"}, io.StringIO())
    assert not logs.is_journal({}, sys.stderr)


def test_people_see_the_time_the_level_when_it_matters_and_who_speaks() -> None:
    found = lines()
    assert found[0][8:] == " i 1"
    assert found[1][8:] == " warning: w"
    assert found[2][8:] == " error: e"
    assert found[-2][8:] == " transport http: listens"


def test_the_level_is_for_our_own_lines() -> None:
    assert lines("debug")[0][8:] == " debug: d"
    assert "i 1" not in "".join(lines("warning"))


@pytest.mark.parametrize("formatter", [logs.PlainFormatter(), logs.JournalFormatter()])
def test_a_line_feed_in_a_name_begins_no_line_while_a_traceback_keeps_its_lines(formatter: logging.Formatter) -> None:
    name = "a\nFORGED"
    try:
        raise ValueError(name) from OSError(name)
    except ValueError:
        record = logging.LogRecord("ralnode.node", logging.ERROR, "", 0, "cannot store %s", (name,), sys.exc_info())
    logging.Formatter().format(record)  # another handler leaves its own text of the traceback in the record
    found = [line.removeprefix("<3>") for line in formatter.format(record).splitlines()]
    assert found[0].endswith("cannot store a\\nFORGED") and found[-1] == "ValueError: a\\nFORGED"
    assert "Traceback (most recent call last):" in found and not any(line.startswith("FORGED") for line in found)


async def _imitate_shield_report(failure):
    """Imitate the report that `asyncio.shield` logs from Python 3.14 on."""
    message = f"{type(failure).__name__} exception in shielded future"
    asyncio.get_running_loop().call_exception_handler({"message": message, "exception": failure})


async def _abandon_shielded_work(failure):
    work = asyncio.get_running_loop().create_future()
    asyncio.shield(work).cancel()
    await asyncio.sleep(0)
    work.set_exception(failure)
    await asyncio.sleep(0)
    assert work.exception() is failure


@pytest.mark.parametrize("provoke", [_imitate_shield_report, _abandon_shielded_work])
async def test_an_ordinary_failure_of_work_whose_caller_has_gone_leaves_no_traceback(provoke):
    out = io.StringIO()
    logs.set_up("info", {}, out)
    await provoke(UnavailableError("the request was cancelled"))
    assert out.getvalue() == ""


async def test_a_bug_in_work_whose_caller_has_gone_is_logged():
    out = io.StringIO()
    logs.set_up("info", {}, out)
    await _imitate_shield_report(KeyError("a bug"))
    assert "KeyError: 'a bug'" in out.getvalue()
