"""The executable uses the host's libraries for the host's programs, and the host's CA certificates."""

import sys
from pathlib import Path

import pytest

from ralnode.cli import system


@pytest.mark.parametrize(
    ("is_frozen", "original", "seen"), [(True, "", "unset"), (True, "/own", "/own"), (False, "", "/bundle")]
)
def test_a_program_of_the_host_gets_the_users_library_path(
    monkeypatch: pytest.MonkeyPatch, is_frozen: bool, original: str, seen: str
) -> None:
    monkeypatch.setattr(sys, "frozen", is_frozen, raising=False)
    monkeypatch.setenv("LD_LIBRARY_PATH", "/bundle")
    monkeypatch.setenv("LD_LIBRARY_PATH_ORIG", original)
    assert system.run(["sh", "-c", "echo ${LD_LIBRARY_PATH-unset}"]).stdout.strip() == seen


def test_the_first_bundle_that_exists_is_used_unless_the_user_named_one(tmp_path: Path) -> None:
    (tmp_path / "fedora").touch()
    for environ, used in (({}, str(tmp_path / "fedora")), ({"SSL_CERT_FILE": "/mine"}, "/mine")):
        system.use_host_certificates(environ, [tmp_path / "debian", tmp_path / "fedora"])
        assert environ == {"SSL_CERT_FILE": used}
