from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from stand_ins.webdav_drive import Drive
from waits import free_port

from ralnode_gateway_webdav.options import WebdavOptions


@pytest.fixture
async def drive(tmp_path: Path) -> AsyncIterator[Drive]:
    found = Drive(tmp_path, WebdavOptions(port=free_port()))
    await found.gateway.start()
    yield found
    found.close()
    await found.gateway.stop()
