"""litmus, which tries what RFC 4918 asks for."""

import asyncio
import re
import shutil
from pathlib import Path

import pytest
from stand_ins.webdav_drive import SECRET, Drive

pytestmark = pytest.mark.slow


@pytest.mark.skipif(not shutil.which("litmus"), reason="no litmus on this machine: apt-get install litmus")
async def test_litmus_has_nothing_to_say(drive: Drive, tmp_path: Path) -> None:
    process = await asyncio.create_subprocess_exec(
        "litmus", "--keep-going", f"{drive.gateway.url}/", "ann", SECRET, cwd=tmp_path, stdout=asyncio.subprocess.PIPE
    )
    output = (await process.communicate())[0].decode()
    summaries = re.findall(r"of (\d+) tests run: (\d+) passed", output)
    assert len(summaries) == 5
    assert all(run == passed for run, passed in summaries), output
    assert "WARNING" not in output, output
