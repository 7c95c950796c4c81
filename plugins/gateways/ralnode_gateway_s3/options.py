"""The options of the S3 gateway, from the table `[gateway.s3]` of the configuration file.

The settings reference shows the docstring of a field unless `packaging/ralnode.toml` has a comment for it.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class S3Options:
    """The gateway's plain and TLS ports, and the limit on their connections. The ports stay closed until `ralnode key
    add` has made an access key.
    """

    port: int = 9070
    """The TCP port; 0 picks a free one."""
    connections_max: int = 128
    """The limit on open connections, counted over both ports."""
    tls_certificate: str = ""
    """PEM file with a certificate of your own, the chain behind it: then the same is served over TLS, too."""
    tls_key: str = ""
    """PEM file with the key for it, if that is not in the same file."""
    tls_port: int = 9470
    """The port for TLS; 0 picks a free one."""
