"""Both executables take arguments that are not UTF-8, such as the names of old files."""

import subprocess

import pytest


@pytest.mark.parametrize("locale", ["C", "C.UTF-8"])
@pytest.mark.parametrize("form", ["executable", "one_file"])
@pytest.mark.release_cases(spare=2, reason="the cases share one path")
def test_an_argument_reaches_the_command_byte_for_byte(form, locale, request, tmp_path):
    command = [request.getfixturevalue(form), "manual", b"Fot\xf6s-" + "Zoë".encode()]
    done = subprocess.run(command, env={"LC_ALL": locale, "HOME": str(tmp_path)}, capture_output=True)
    assert r"no topic 'Fot\udcf6s-Zoë'" in done.stderr.decode()
