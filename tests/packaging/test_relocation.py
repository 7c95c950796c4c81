"""The path of the build's Python is replaced in a library without harming the bytes around it."""

import runpy
from pathlib import Path

import pytest

relocation = runpy.run_path(str(Path(__file__).parents[2] / "packaging/executable/relocation.py"))
relocate_library, relocated = relocation["relocate_library"], relocation["relocated"]
PREFIX = b"/tmp/c++"


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (b"/tmp/c++/ssl/certs", b"/usr/lib/ssl/certs"),
        (b'OPENSSLDIR: "/tmp/c++/ssl"', b'OPENSSLDIR: "/usr/lib/ssl"'),
        (b"/tmp/c++/share/terminfo", b"/etc/terminfo:/lib/terminfo:/usr/share/terminfo"),
        (b"/tmp/c++/lib:/tmp/c++/lib", b"$ORIGIN:$ORIGIN"),
        (b"/tmp/c++", b"/usr"),
        (b"/tmp/c++11/ssl", b"/tmp/c++11/ssl"),
    ],
)
def test_a_string_is_replaced_in_place(old, new):
    library = old + bytes(256 - len(PREFIX)) + b"next\0"
    changed = relocate_library(library, PREFIX)
    assert changed.partition(b"\0")[0] == new
    assert changed.index(b"next\0") == library.index(b"next\0")


def test_a_string_that_shares_the_end_of_a_path_is_kept():
    assert relocate_library(b"/opt/3.11.7\0", b"/opt/3.11.7") == b"/usr\0" + b"3.11.7\0"
    assert relocate_library(b"/tmp/c++/lib\0", PREFIX) == b"$ORIGIN\0/lib\0"


def test_a_path_that_does_not_fit_is_refused():
    with pytest.raises(ValueError, match="longer path"):
        relocate_library(b"/tmp/c++/share/terminfo" + bytes(64), PREFIX)


def test_a_copy_is_changed_and_the_systems_python_is_left_alone(tmp_path):
    library = tmp_path / "libsample.so"
    library.write_bytes(original := b"/opt/python/lib\0/usr/lib\0")
    files = [(library.name, str(library), "BINARY")]
    ((_, copy, _),) = relocated(files, Path("/opt/python"), tmp_path / "copies")
    assert b"/opt" not in Path(copy).read_bytes()
    assert library.read_bytes() == original
    assert relocated(files, Path("/usr"), tmp_path / "copies") == files
