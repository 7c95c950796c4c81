"""The default transport plugin. Peers speak HTTP/1.1 over mutual TLS 1.3, and blocks are also served as an IPFS
Trustless Gateway.

This module registers the provider; `HttpTransport` in transport.py is the place to start reading.
ralnode/docs/format.md describes the requests, and reasons.md the design.
"""

from ralnode.api import Provider, Transport, hookimpl
from ralnode_transport_http.options import HttpOptions
from ralnode_transport_http.transport import HttpTransport


@hookimpl
def provide_transport() -> Provider[Transport]:
    return Provider("http", HttpTransport, HttpOptions, "HTTP over mutual TLS, blocks as an IPFS Trustless Gateway")
