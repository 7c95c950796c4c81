"""A watched folder stores the files that git keeps."""

import shutil

import pytest
from samples.gitignore_cases import CASES, FILES, kept_by_git, write_files


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
async def test_usual_recipes_store_the_files_that_git_keeps(lab):
    for number, case in enumerate(CASES):
        write_files(lab.path / str(number), FILES | case)
    await lab.settle()
    assert {path.encode() for path in await lab.pool()} == kept_by_git(lab.path)
    assert set(lab.left_out().values()) == {"excluded"}
