"""A real node with its page, WebDAV and S3, and clients that sign in to it as users."""

import base64
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

from page.client import Client
from waits import until

from pools.entrances import signed_for_s3
from ralnode.control.commands.registry import run

PASSWORD = "a long password"


class Household:
    def __init__(self, node):
        self.node, self.tree = node, node.api.tree

    async def run(self, command, /, **params):
        return await run(self.node, command, params)

    async def put(self, path, data=b"text"):
        async def pieces():
            yield data

        return await self.tree.put(path, [await self.tree.stage(pieces())])

    async def add_user(self, name, **rights):
        """Add a user, and return a browser in which they are signed in."""
        await self.run("user_add", name=name, password=PASSWORD, **rights)
        return await self.sign_in(name)

    def browser(self, token=""):
        return Client(urlsplit(self.node.pages[0].service.url).port, token)

    async def sign_in(self, name, password=PASSWORD):
        client = self.browser()
        answer = await client.post("/sign-in", {"name": name, "password": password})
        assert answer.status == 303, answer.text
        return client

    async def link(self, path, **params):
        return urlsplit((await self.run("link_add", path=path, **params))["url"]).path

    async def key(self, name, scope, **params):
        return (await self.run("token", action="add", name=name, scopes=[scope], **params))["secret"]

    async def _gateway(self, name):
        (gateway,) = (each.service for each in self.node.gateways if name in type(each.service).__module__)
        return Client(urlsplit(await until(lambda: gateway.url)).port)

    async def webdav(self, name, password, method, path, body=None, **headers):
        client = await self._gateway("webdav")
        return await client.ask(method, path, body, Authorization=basic(name, password), **headers)

    async def s3(self, name, secret, method, target, body=None, **headers):
        client = await self._gateway("s3")
        signed = signed_for_s3(name, secret, client.port, method, target, headers)
        return await client.ask(method, target, body, Host=signed.pop("host"), **signed)


def basic(name, password):
    return "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()


@asynccontextmanager
async def household(home, name="attic", settings=""):
    config = home.path / ".config/ralnode/ralnode.toml"
    config.parent.mkdir(parents=True, exist_ok=True)
    config.write_text("[gateway.webdav]\nport = 0\n[gateway.s3]\nport = 0\n" + settings)
    async with home.node(name, **{"use.gateway": "webdav,s3"}) as node:
        yield Household(node)
