"""Implements `NodeApi.download`, which fetches a small document over HTTP for a plugin, such as a list that is
followed.

It runs the blocking client of internal/http_client.py in a thread.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from ralnode.api import Document
from ralnode.api.httpaddress import GatewayAddress
from ralnode.internal.http_client import DOCUMENTS, BlockingClient


async def download(url: str, headers: Mapping[str, str], bytes_max: int) -> Document | None:
    """GET `url`, and return None for 304 Not Modified. Raise RalnodeError if it fails or exceeds `bytes_max`."""
    client = BlockingClient(GatewayAddress.of_document(url), dialect=DOCUMENTS)
    try:
        return await asyncio.to_thread(client.document, headers, bytes_max)
    finally:
        client.close()  # a thread that still waits ends with its connection
