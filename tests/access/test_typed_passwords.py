"""No entrance stores a password that nobody can type, and WebDAV reads the encodings of its clients."""

import base64

import pytest
from pools.household import PASSWORD

from ralnode.api import UsageError

pytestmark = pytest.mark.slow


async def test_no_command_sets_a_password_that_is_not_text(house):
    await house.add_user("teen", write=["own"])
    for password in ("\0".join(PASSWORD), "Gr\udcfc\udcdfe aus K\udcf6ln", "Gr\ufffd\ufffde aus K\ufffdln"):
        for command, params in [
            ("user_add", {"name": "other", "admin": True}),
            ("user_set", {"name": "teen"}),
            ("link_add", {"path": "own"}),
            ("page", {"action": "password", "role": "admin"}),
        ]:
            with pytest.raises(UsageError, match="UTF-8"):
                await house.run(command, password=password, **params)
    await house.sign_in("teen")


async def test_webdav_reads_a_name_and_password_in_windows_1252(house):
    await house.run("user_add", name="Šárka", password="Grüße für 5 €", write=["own"])
    client = await house._gateway("webdav")
    login = base64.b64encode("Šárka:Grüße für 5 €".encode("cp1252")).decode()
    assert (await client.ask("GET", "/", None, Authorization=f"Basic {login}")).status == 200
