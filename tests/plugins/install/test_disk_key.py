"""The text of a disk key, as an owner copies it to paper and types it again."""

import pytest

from ralnode.api import UsageError
from ralnode.internal.system.disk_key import DiskKey
from ralnode.localfs.excludes import Excludes
from ralnode.localfs.walk import Selection, scan
from ralnode_watch.privacy import Privacy, WithheldError

KEY = DiskKey(bytes(range(16)))
PAPER = "0001-0203-0405-0607-0809-0a0b-0c0d-0e0f-be45-cb26"


def test_the_text_on_paper_never_changes():
    assert KEY.encode() == PAPER
    assert PAPER[:9] not in repr(KEY)


@pytest.mark.parametrize(
    "typed",
    [
        PAPER.upper(),
        PAPER.replace("-", ""),
        PAPER.replace("-", " \u2013 "),
        PAPER.replace("0", "O").replace("1", "l"),
        f' "{PAPER[:20]}\r\n{PAPER[20:]}".\n',
        KEY.file_content().decode(),
    ],
)
def test_a_key_is_read_as_people_type_it(typed):
    assert DiskKey.decode(typed) == KEY


def test_every_wrong_missing_or_swapped_digit_is_recognised_and_not_quoted():
    digits = PAPER.replace("-", "")
    mistakes = {"", "x" + digits[1:], digits + "0"}
    for at in range(len(digits)):
        before, after = digits[:at], digits[at + 1 :]
        mistakes.update(before + other + after for other in ["", *"0123456789abcdef"])
        mistakes.add(before + after[:1] + digits[at] + after[1:])
    for typed in mistakes - {digits}:
        with pytest.raises(UsageError) as refusal:
            DiskKey.decode(typed)
        assert "0405" not in str(refusal.value)


@pytest.fixture
def key_file(tmp_path):
    file = tmp_path / "ralnode.key"
    file.write_bytes(KEY.file_content())
    return file


def test_a_watched_folder_leaves_the_key_file_out_even_with_private_keys(key_file):
    with key_file.open() as opened, pytest.raises(WithheldError, match="the disk key"):
        Privacy(includes_private_keys=True, includes_other_users=True).check_content(opened.fileno())


def test_an_add_leaves_the_key_file_out_and_says_so(key_file, tmp_path):
    (tmp_path / "as-long").write_bytes(bytes(key_file.stat().st_size))
    selection = Selection(Excludes())
    assert [item.path for item in scan(tmp_path, hidden=True, selection=selection)] == [(), (b"as-long",)]
    (left_out,) = selection.left_out
    assert left_out.kind == "failed" and "the disk key" in left_out.reason
    with pytest.raises(UsageError, match="the disk key"):
        list(scan(key_file, hidden=True))
