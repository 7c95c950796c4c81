"""Usual recipes in gitignore syntax, a folder to try them on, and git's verdict."""

import os
import subprocess
import tempfile
from pathlib import Path

_NAMES = b"""a.jpg a.txt Z.txt z 2024/b.jpg 2024/b.txt 2024/rome/c.jpg build/keep.txt build/out.o build/sub/keep.txt
docs/x docs/keep/y photos/p photos/2019/q old/f in/old/f in/old/g.log in/cache in/z"""
FILES = dict.fromkeys([*_NAMES.split(), b".ralignore", b"in/.ralignore"], b"")
CASES = [
    {b".ralignore": b"*\n!*/\n!*.jpg\n"},
    {b".ralignore": b"build/**\n!build/keep.txt\n"},
    {b".ralignore": b"photos/**/\n"},
    {b".ralignore": b"docs/**\n!docs/keep/\n!docs/keep/**\n"},
    {b".ralignore": b"/*\n!/build\n/build/*\n!/build/sub\n"},
    {b".ralignore": b"[[:lower:]].txt\n"},
    {b".ralignore": b"**\\/keep.txt\n2024\\/**\n"},
    {b".ralignore": b"old\n*.log\n", b"in/.ralignore": b"!old\n"},
    {b".ralignore": b"\xef\xbb\xbf*.txt  \r\n!a.txt\r\n", b"in/.ralignore": b"cache\\\n[z-a]\n!\n[abc\n"},
]


def write_files(top, files):
    for name, data in files.items():
        path = top / os.fsdecode(name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    return top


def kept_by_git(top, patterns=()):
    """Return the paths below `top` that git does not ignore, if it reads `.ralignore` files."""
    with tempfile.TemporaryDirectory() as repository:
        write_files(Path(repository), {b"HEAD": b"ref: refs/heads/main\n", b"objects/.keep": b"", b"refs/.keep": b""})
        environ = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_DIR": repository, "GIT_WORK_TREE": "."}
        command = ["git", "ls-files", "-oz", "--exclude-per-directory=.ralignore"]
        command += [f"--exclude={each}" for each in patterns]
        listed = subprocess.run(command, cwd=top, env=environ, stdout=subprocess.PIPE, check=True).stdout
    return set(listed.split(b"\0")[:-1])
