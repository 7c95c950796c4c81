"""A gateway for the interface of 5bd0c8b, without type annotations."""

import asyncio

from ralnode.api import GatewayStatus, Provider, hookimpl

BUILT = []


class Index:
    url = ""

    def __init__(self, context, options):
        self.node = context.node
        BUILT.append(self)

    async def start(self): ...

    async def stop(self): ...

    async def wait(self):
        await asyncio.Event().wait()

    def listening(self):
        return GatewayStatus("127.0.0.1", 0, 0, "AB:CD")

    def places(self):
        return {each.name: [info.name for info in self.node.holders(each.root)] for each in self.node.sources()}

    async def listing(self, path):
        folder = await self.node.open(path)
        return {name: size async for name, _cid, size in folder.entries()}


@hookimpl
def provide_gateway():
    return Provider("index", Index)
