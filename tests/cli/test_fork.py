"""A command that the tests run in a fork behaves like one in a process of its own."""

import cli_fork
import cli_process
import pytest
from waits import LIMIT_SECONDS


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "code"), [(["cid", "file"], 0), (["no-such-word"], 64), (["--json", "status"], 69), (["join", "-"], 64)]
)
def test_a_fork_gives_the_output_and_exit_code_of_a_process(line, code, tmp_path):
    (tmp_path / "file").write_text("content")
    cli = cli_process.Cli(cli_process.SOURCE, tmp_path, tmp_path / "socket")
    cli.may_fork = False
    expected = cli(*line, stdin="no code\n")
    forked = cli_fork.run(line, cwd=tmp_path, env=cli.environment(), stdin="no code\n", timeout_seconds=LIMIT_SECONDS)
    assert cli_process.Result(*forked) == expected
    assert expected.code == code
