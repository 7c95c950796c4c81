"""A join code does not stay in the process list."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

CODE = "ral1qqqsecret"
PROGRAM = """
import sys
from ralnode.cli.secret_arguments import read_secret
print(read_secret(sys.argv[2]))
print(open("/proc/self/cmdline").read().replace(chr(0), " "))
"""


@pytest.mark.skipif(
    not Path("/proc/self/cmdline").exists(), reason="only Linux lets a program write over its arguments"
)
def test_it_is_taken_and_no_longer_shown() -> None:
    command = [sys.executable, "-c", PROGRAM, "--join", CODE, "--name", "shed"]
    found = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert found.startswith(f"{CODE}\n")
    assert found.rstrip().endswith(f"--join {'x' * len(CODE)} --name shed")


def test_a_dash_reads_it_from_standard_input() -> None:
    command = [sys.executable, "-c", PROGRAM, "--join", "-"]
    found = subprocess.run(command, input=f"{CODE}\n", capture_output=True, text=True, check=True).stdout
    assert found.splitlines()[0] == CODE
