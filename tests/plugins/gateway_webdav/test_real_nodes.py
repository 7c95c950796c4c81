"""The drive of two machines: what is written on one is there on the other, and stays when the first has gone."""

import asyncio
import random
from pathlib import Path

import pytest
from pools.home_nodes import Home, know_each_other
from stand_ins.webdav_drive import request
from waits import until

from ralnode.api import Health

DATA = random.Random(1).randbytes(3_000_000)


@pytest.mark.slow
async def test_a_password_and_a_file_are_good_on_every_machine(tmp_path: Path) -> None:
    settings = tmp_path / ".config/ralnode/ralnode.toml"
    settings.parent.mkdir(parents=True)
    settings.write_text("[gateway.webdav]\nport = 0\n")
    home = Home(tmp_path)
    async with home.node("attic", **{"use.gateway": "webdav"}) as attic:
        async with home.node("desk", **{"use.gateway": "webdav"}) as desk:
            await until(lambda: know_each_other(attic, desk))
            key = await desk.program_keys.add("ann", "write", "")
            drives = [node.gateways[0].service for node in (attic, desk)]
            await until(lambda: all(drive.url for drive in drives))

            async def ask(drive: int, method: str, path: str, data: bytes | None = None) -> tuple[int, bytes]:
                url = f"{drives[drive].url}{path}"
                return await asyncio.to_thread(request, method, url, data, key.name, key.secret)

            assert (await ask(1, "MKCOL", "/photos"))[0] == 201
            assert (await ask(1, "PUT", "/photos/a", DATA))[0] == 201
            await until(lambda: ask(0, "GET", "/photos/a"), 200, equals=(200, DATA), pause_seconds=0.1)
            await until(lambda: attic.api.status().health is Health.HEALTHY)
        assert await ask(0, "GET", "/photos/a") == (200, DATA)
        assert (await ask(0, "PUT", "/photos/b", DATA))[0] == 201
