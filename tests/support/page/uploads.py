"""A client that makes the requests of the page's upload script."""

import asyncio
from contextlib import asynccontextmanager
from urllib.parse import urlencode

from waits import until

JSON = "application/json"


class Upload:
    def __init__(self, client, name="plan.txt", data=b"mine", base="family", **more):
        self.client, self.data = client, data
        self.query = {"id": name, "name": name, "size": len(data), "mtime_ms": 5, "folder": base, "base": base, **more}

    def sibling(self, name, **more):
        """Return another upload of the same drop."""
        place = {key: self.query[key] for key in ("folder", "base", "begun_ms")}
        return Upload(self.client, name, **place | more)

    @property
    def url(self):
        return f"/actions/upload?{urlencode(self.query)}"

    async def ask(self):
        answer = await self.client.get(self.url, Accept=JSON)
        if "since_ms" in answer.json:
            self.query.setdefault("since_ms", answer.json["since_ms"])
        if answer.json.get("begun_ms") is not None and "begun_ms" not in self.query:
            folder = answer.json.get("moved_to", self.query["folder"])
            self.query |= {"folder": folder, "base": answer.json["base"], "begun_ms": answer.json["begun_ms"]}
        return answer

    async def send(self):
        await self.ask()
        return await self.client.ask("PUT", self.url, self.data, Origin=self.client.origin, Accept=JSON)

    async def reaches(self, *states):
        async def has_state():
            return (await self.client.get(f"{self.url}&watch=yes", Accept=JSON)).json["state"] in states

        await until(has_state)

    @asynccontextmanager
    async def stalled(self):
        """Send all but the last byte. Yield a function that sends it, and returns the head of the answer."""
        await self.ask()
        reader, writer = await asyncio.open_connection("127.0.0.1", self.client.port)
        cookies = "; ".join(map("=".join, self.client.cookies.items()))
        head = (
            f"PUT {self.url} HTTP/1.1\r\nHost: 127.0.0.1:{self.client.port}\r\nOrigin: {self.client.origin}\r\n"
            f"Cookie: {cookies}\r\nAccept: {JSON}\r\nContent-Length: {len(self.data)}\r\n\r\n"
        )

        async def finish():
            writer.write(self.data[-1:])
            return (await reader.readuntil(b"\r\n\r\n")).decode()

        try:
            writer.write(head.encode() + self.data[:-1])
            await self.reaches("running", "queued")
            yield finish
        finally:
            writer.close()
