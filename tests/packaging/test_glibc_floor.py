"""The build notices when a library raises the oldest glibc that the executable runs with."""

import runpy
from pathlib import Path

import pytest

checked_floor = runpy.run_path(str(Path(__file__).parents[2] / "packaging/executable/glibc_floor.py"))["checked_floor"]


@pytest.mark.parametrize("version", [b"GLIBC_2.36", b"GLIBC_ABI_DT_RELR"])
def test_a_higher_floor_fails_on_debian_12_and_warns_on_newer_hosts(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], version: bytes
) -> None:
    old, new = tmp_path / "libold", tmp_path / "libnew"
    old.write_bytes(b"\x7fELF\0GLIBC_2.2.5\0GLIBC_2.35\0")
    new.write_bytes(b"\x7fELF\0%s\0" % version)
    assert checked_floor([old], "glibc 2.36") == "2.35"
    with pytest.raises(SystemExit, match=r"because of libnew$"):
        checked_floor([old, new], "glibc 2.36")
    assert checked_floor([old, new], "glibc 2.41") == "2.36"
    assert "because of libnew" in capsys.readouterr().err
