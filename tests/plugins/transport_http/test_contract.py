from __future__ import annotations

from pathlib import Path

import pytest
from waits import LIMIT_SECONDS

from ralnode.api import Context, Identity, Transport
from ralnode.identity.identity import open_identity
from ralnode.testing.transport_contract import TransportContract
from ralnode_transport_http import HttpOptions, HttpTransport


@pytest.mark.slow_cases(
    "test_a_slow_consumer_holds_the_sender_back", "test_a_stop_in_the_middle_of_a_transfer_is_an_error_after_what_came"
)
class TestHttpTransport(TransportContract):
    def build(self, context: Context) -> Transport:
        return HttpTransport(context, HttpOptions(connect_timeout_seconds=LIMIT_SECONDS))

    def identity(self, folder: Path, secret: bytes) -> Identity:
        return open_identity(folder, secret)
