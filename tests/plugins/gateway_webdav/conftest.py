from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from webdav_drive import Drive

from ralnode_gateway_webdav.options import WebdavOptions


@pytest.fixture
async def drive(tmp_path: Path) -> AsyncIterator[Drive]:
    found = Drive(tmp_path, WebdavOptions(port=0))
    await found.gateway.start()
    yield found
    found.close()
    await found.gateway.stop()
