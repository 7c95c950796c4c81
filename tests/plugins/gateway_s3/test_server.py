"""When the gateway is open, and what people are told to enter into their programs."""

from __future__ import annotations

from waits import in_background, until

from ralnode.api import ProgramKey


async def test_it_is_open_while_there_is_a_key(gateway, node) -> None:
    async with in_background(gateway.wait()):
        keys, port = node.keys, gateway.ports.port
        assert gateway.url == f"http://127.0.0.1:{port}"
        for given, expected in (({}, 0), (keys, port)):
            node.keys = given
            await until(lambda: gateway.ports.port, equals=expected, pause_seconds=0.01)


def test_a_key_for_a_folder_comes_with_its_bucket(gateway) -> None:
    assert "Bucket" not in gateway.sign_in("nas", ProgramKey("all", "s", "write")).fields
    fields = gateway.sign_in("nas", ProgramKey("part", "s", "write", "backups/nas/a")).fields
    assert (fields["Endpoint"][:12], fields["Bucket"], fields["Prefix"]) == ("https://nas:", "backups", "nas/a/")
