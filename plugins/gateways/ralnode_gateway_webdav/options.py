"""The options of the WebDAV gateway, from the table `[gateway.webdav]` of the configuration file.

The settings reference shows the docstring of a field unless `packaging/ralnode.toml` has a comment for it.
"""

from __future__ import annotations

from dataclasses import dataclass

from ralnode.internal.entrances.reverse_proxy import parse_trusted_proxies


@dataclass(frozen=True, slots=True)
class WebdavOptions:
    """The gateway's plain and TLS ports, and the limit on their connections. Access is granted with `ralnode key`."""

    port: int = 9071
    """The TCP port; 0 picks a free one."""
    connections_max: int = 128
    """The limit on open connections, counted over both ports."""
    tls_certificate: str = ""
    """PEM file with a certificate of your own, the chain behind it: then the same is served over https, too."""
    tls_key: str = ""
    """PEM file with the key for it, if that is not in the same file."""
    tls_port: int = 9471
    """The port for TLS; 0 picks a free one."""
    trusted_proxies: tuple[str, ...] = ()
    """The addresses or networks of the reverse proxies whose X-Forwarded-For is believed."""

    def __post_init__(self) -> None:
        parse_trusted_proxies(self.trusted_proxies)
