"""A passphrase's file means the same in every encoding, and still opens the backups of earlier releases."""

import pytest

from ralnode.api import UsageError
from ralnode_backup import encryption, restore_command
from ralnode_backup.passphrase import read_new_passphrase

PHRASE = "Grüße aus Köln"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le"])
def test_a_file_gives_the_passphrase_that_its_owner_would_type(tmp_path, encoding):
    (tmp_path / "phrase").write_bytes(f"{PHRASE}\r\n".encode(encoding))
    assert read_new_passphrase(tmp_path / "phrase", ask=False) == PHRASE


def test_a_file_in_a_code_page_is_refused(tmp_path):
    (tmp_path / "phrase").write_bytes(PHRASE.encode("cp1252"))
    with pytest.raises(UsageError, match="UTF-8"):
        read_new_passphrase(tmp_path / "phrase", ask=False)


@pytest.mark.parametrize(("content", "sealed_with"), [
    (PHRASE.encode("utf-16"), PHRASE), (PHRASE.encode("utf-8-sig"), f"\ufeff{PHRASE}"),
    (b"a\0b\0\r\0\n\0", "a\0b\0\r\0"), (b"a\x01b\rc\n", "a\x01b\rc"),
])  # fmt: skip
def test_a_file_opens_the_backup_that_any_release_sealed_with_it(tmp_path, monkeypatch, content, sealed_with):
    monkeypatch.setattr(encryption, "_LOG_N", 14)
    monkeypatch.setattr(restore_command, "unpack", lambda archive: archive)
    (tmp_path / "phrase").write_bytes(content)
    (tmp_path / "backup").write_bytes(encryption.seal(b"the archive", sealed_with))
    assert restore_command._load_backup(tmp_path / "backup", tmp_path / "phrase") == b"the archive"
