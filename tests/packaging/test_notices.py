"""The licence notices name what is bundled, and mark what has an unknown origin or an unwanted licence."""

import json
import runpy
from importlib import metadata
from pathlib import Path

import pytest

notices = runpy.run_path(str(Path(__file__).parents[2] / "packaging/executable/notices.py"))["notices"]
UNREVIEWED = "LICENCE NOT REVIEWED"


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that installs a package with one file into an empty environment, and gives that file's path."""
    monkeypatch.setattr(metadata, "distributions", lambda: metadata.Distribution.discover(path=[str(tmp_path)]))

    def install(name, licence, file, text="LICENSE"):
        folder = tmp_path / f"{name}-1.0.dist-info"
        folder.mkdir()
        (tmp_path / file).touch()
        (folder / "METADATA").write_text(f"Name: {name}\nVersion: 1.0\nLicense-Expression: {licence}\n")
        (folder / text).write_text(f"The terms of {name}.")
        (folder / "RECORD").write_text(f"{file},,\n{folder.name}/{text},,\n")
        return tmp_path / file

    return install


def test_only_bundled_packages_are_named_with_their_libraries_and_texts(install):
    install("tool", "GPL-3.0-only", "tool.py")
    text = notices([install("codec", "LGPL-3.0-only", "libquadmath-7a3e919c.so.0.0.0"), Path(json.__file__)])
    assert "codec 1.0: LGPL-3.0-only\n    libquadmath-7a3e919c.so.0.0.0: LGPL-2.1" in text
    assert "The terms of codec." in text and "PYTHON SOFTWARE FOUNDATION LICENSE" in text
    assert "tool 1.0" not in text and UNREVIEWED not in text


@pytest.mark.parametrize(
    "package",
    [
        ("MIT AND GPL-2.0-only", "a.py"),
        ("AGPL-3.0-only", "a.py"),
        ("MIT", "libx265-0a.so.2"),
        ("MIT", "a.py", "README"),
    ],
)
def test_the_gpl_an_unknown_library_and_a_missing_text_are_marked(install, capsys, package):
    assert UNREVIEWED in notices([install("codec", *package)])
    assert "warning: codec 1.0" in capsys.readouterr().err


def test_a_file_of_no_package_is_marked(install, tmp_path):
    assert f"stray.py: {UNREVIEWED}" in notices([tmp_path / "stray.py"])


@pytest.mark.parametrize(
    ("licence", "texts", "is_reviewed"),
    [
        ("Zlib", "licences/libzlib-1", True),
        ("Zlib", "cache/info/licenses", True),
        ("Zlib", "elsewhere", False),
        ("GPL-3.0-only", "licences/libzlib-1", False),
    ],
)
def test_a_conda_package_needs_a_text_and_a_permitted_licence(
    install, tmp_path, monkeypatch, licence, texts, is_reviewed
):
    package = {"name": "libzlib", "version": "1", "build": "0", "license": licence, "files": ["lib/libz.so.1"]}
    package["extracted_package_dir"] = str(tmp_path / "cache")
    for name, content in (("conda-meta/libzlib-1.json", json.dumps(package)), (f"{texts}/LICENSE", "Its terms.")):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(content)
    monkeypatch.setattr("sys.base_prefix", str(tmp_path))
    text = notices([tmp_path / "lib/libz.so.1"])
    assert (UNREVIEWED not in text) == is_reviewed
    assert ("Its terms." in text) == (texts != "elsewhere")
