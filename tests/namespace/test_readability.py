"""A salvage skips bad sectors, and never takes a passing error or a failing disk for them."""

import errno
import os

import pytest

from ralnode.api import LocalError
from ralnode.namespace.integrity.high_water_mark import HighWaterMarkFile
from ralnode.namespace.integrity.readability import read_or_skip
from ralnode.namespace.integrity.salvage import open_table
from ralnode.namespace.model.table import FILE

PAGE = 4096


@pytest.fixture
def fail_reads(monkeypatch):
    real = os.pread

    def fail_reads(code, is_failing):
        def pread(descriptor, size_bytes, offset):
            if is_failing(offset):
                raise OSError(code, os.strerror(code))
            return real(descriptor, size_bytes, offset)

        monkeypatch.setattr(os, "pread", pread)

    return fail_reads


@pytest.fixture
def descriptor(tmp_path):
    (tmp_path / "file").write_bytes(b"x" * 8 * PAGE)
    with (tmp_path / "file").open("rb") as file:
        yield file.fileno()


def test_a_bad_sector_is_skipped(descriptor, fail_reads):
    fail_reads(errno.EIO, lambda offset: offset == 0)
    assert read_or_skip(descriptor, PAGE, 0) == b""


def test_a_read_that_fails_once_is_repeated(descriptor, fail_reads):
    answers = iter([True, False])
    fail_reads(errno.EIO, lambda _offset: next(answers))
    assert read_or_skip(descriptor, 1, 0) == b"x"


@pytest.mark.parametrize(("code", "offsets"), [(errno.ENOMEM, [PAGE]), (errno.EIO, range(8 * PAGE))])
def test_a_passing_error_and_a_failing_disk_are_no_bad_sectors(descriptor, fail_reads, code, offsets):
    fail_reads(code, offsets.__contains__)
    with pytest.raises(OSError, match=os.strerror(code)):
        read_or_skip(descriptor, PAGE, PAGE)


def test_a_salvage_that_meets_a_passing_error_leaves_the_table_in_place(tmp_path, fail_reads):
    open_table(tmp_path, bytes(36), "attic", print).close()
    with (tmp_path / FILE).open("r+b") as file:
        os.pwrite(file.fileno(), bytes(PAGE), PAGE)
    before = (tmp_path / FILE).read_bytes()
    fail_reads(errno.ENOMEM, lambda offset: offset == 2 * PAGE)
    with pytest.raises(LocalError, match="Cannot allocate memory"):
        open_table(tmp_path, bytes(36), "attic", print)
    assert (tmp_path / FILE).read_bytes() == before
    assert not list(tmp_path.glob("*damaged*"))


def test_a_high_water_mark_that_cannot_be_opened_for_now_does_not_count_as_missing(tmp_path, monkeypatch):
    def refuse(_path):
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(type(tmp_path), "read_bytes", refuse)
    with pytest.raises(LocalError, match="Too many open files"):
        HighWaterMarkFile(tmp_path).read()
