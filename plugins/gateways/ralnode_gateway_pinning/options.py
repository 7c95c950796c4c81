"""The options of the pinning service, from the table `[gateway.pinning]` of the configuration file.

The settings reference shows the docstring of a field unless `packaging/ralnode.toml` has a comment for it.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PinningOptions:
    """The service's listener, token, sources and limits. Anyone with the token can fill the pool, so by default it
    answers only this machine.
    """

    port: int = 9097
    """The TCP port; 0 picks a free one."""
    public: bool = False
    """Listen on all addresses, for other machines of the LAN. Without a certificate the token crosses it in the clear."""
    token_file: str = ""
    """A file with the token. Empty: one is made in the data folder, `pinning.token`."""
    gateways: tuple[str, ...] = ()
    """Trustless gateways to pull from, e.g. http://192.168.1.20:8080, asked after the places that a request names."""
    client_port: int = 8080
    """Ask the machine that sent the request, too: this is where its Kubo has its gateway. 0: do not."""
    origins: str = "lan"
    """The addresses in a request's `origins` that are asked: those of the `lan`, `any`, or `none`."""
    pulls_max: int = 2
    """The limit on concurrent pulls. Further requests are queued."""
    pins_max: int = 10_000
    give_up_minutes: int = 60
    """A pin fails after this long without success. It may then be requested again."""
    connections_max: int = 64
    tls_certificate: str = ""
    """PEM file with a certificate of your own, the chain behind it: then the port speaks HTTPS."""
    tls_key: str = ""
    """PEM file with the key for it, if that is not in the same file."""
