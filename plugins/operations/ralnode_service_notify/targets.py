"""Parses and validates the URL of a notification target: an ntfy topic, a mail server, a webhook or a heartbeat.

It opens no connection. No error quotes the URL, because that is a secret.
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, parse_qsl, unquote, urlsplit

from ralnode.api import UsageError

URL_CHARS_MAX: Final = 1500
"""The longest URL, which must fit into one of the pool's settings."""
_SCHEMES: Final = {
    "ntfy": ("ntfy", "tls", 443),
    "ntfy+http": ("ntfy", "none", 80),
    "https": ("webhook", "tls", 443),
    "http": ("webhook", "none", 80),
    "smtp": ("mail", "starttls", 587),
    "smtps": ("mail", "tls", 465),
    "smtp+plain": ("mail", "none", 25),
}
"""The kind, encryption and default port of each URL scheme."""
_NTFY_PATH: Final = re.compile(r"(/[\w.-]+)*/[\w-]{1,64}")
_MAILBOX: Final = re.compile(r"[\w.+=-]+@[A-Za-z0-9.-]+", re.ASCII)


@dataclass(frozen=True, slots=True)
class Target:
    """A parsed target. Its `repr` leaves out the secret parts."""

    url: str = field(repr=False)
    kind: str
    """One of ntfy, mail, webhook or heartbeat."""
    scheme: str
    encryption: str
    """One of tls, starttls or none."""
    host: str
    port: int
    path: str = field(repr=False)
    """The path, including the query."""
    user: str = field(repr=False)
    password: str = field(repr=False)
    sender: str = ""
    recipients: tuple[str, ...] = ()

    @property
    def address(self) -> str:
        """Return the URL as it may be shown: without credentials, topic, path and query."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        port = "" if self.port == _SCHEMES[self.scheme][2] else f":{self.port}"
        rest = f" to {', '.join(self.recipients)}" if self.recipients else "/***"
        return f"{self.scheme}://{host}{port}{rest}"


def parse(url: str, *, is_heartbeat: bool = False) -> Target:
    """Check a URL and take it apart. Raises UsageError."""
    parts, host = _split(url)
    kind, encryption, port = _SCHEMES[parts.scheme]
    user, password = unquote(parts.username or ""), unquote(parts.password or "")
    if not f"{user}{password}".isascii() or not f"{user}{password}".isprintable():
        raise _refusal("the user, password and token may have only ASCII letters, digits, spaces and punctuation")
    if is_heartbeat and kind != "webhook":
        raise _refusal("a heartbeat URL begins with https:// or http://")
    if kind == "webhook":
        kind = "heartbeat" if is_heartbeat else "ntfy" if host == "ntfy.sh" else kind
    if kind == "ntfy" and (parts.query or not _NTFY_PATH.fullmatch(parts.path)):
        raise _refusal("it must end with one topic of letters, digits, - and _, as in ntfy://ntfy.sh/TOPIC")
    sender, recipients = _mailboxes(parts, user, password) if kind == "mail" else ("", ())
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    port = parts.port or port
    return Target(url, kind, parts.scheme, encryption, host, port, path, user, password, sender, recipients)


def _split(url: str) -> tuple[SplitResult, str]:
    if len(url) > URL_CHARS_MAX or not re.fullmatch(r"[!$-\[\]-~]*", url):
        raise _refusal(
            f'it may have up to {URL_CHARS_MAX} ASCII characters; write a space, ", #, \\ and all others as %XX'
        )
    if url.partition("://")[0].lower() not in _SCHEMES:
        raise _refusal(f"it must begin with one of {', '.join(f'{scheme}://' for scheme in _SCHEMES)}")
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.hostname and parts.hostname.encode("idna") and parts.port != 0:
            return parts, parts.hostname
    raise _refusal("its host or port is not valid. In a password, write / as %2F and ? as %3F")


def _mailboxes(parts: SplitResult, user: str, password: str) -> tuple[str, tuple[str, ...]]:
    """Return the sender and the recipients of a mail URL."""
    pairs = parse_qsl(parts.query.replace("+", "%2B"), keep_blank_values=True)  # a + is part of an address
    recipients = tuple(each for name, value in pairs if name == "to" for each in value.split(","))
    senders = [value for name, value in pairs if name == "from"]
    if parts.path.strip("/") or not recipients or len(senders) > 1 or {name for name, _ in pairs} - {"to", "from"}:
        raise _refusal("mail needs `to` and may have `from`, as in smtp://USER:PASSWORD@HOST?to=me@example.org")
    if not all(map(_MAILBOX.fullmatch, (*recipients, *senders))):
        raise _refusal("`to` and `from` must be addresses such as me@example.org")
    if bool(user) != bool(password):
        raise _refusal("give both a user and a password, or neither")
    if user and parts.scheme == "smtp+plain":
        raise _refusal("the password would be sent unencrypted; choose STARTTLS (smtp://) or TLS (smtps://)")
    return senders[0] if senders else user if _MAILBOX.fullmatch(user) else recipients[0], recipients


def _refusal(reason: str) -> UsageError:
    return UsageError(f"this target cannot be used: {reason}. Nothing was changed. See: ralnode notify add --help")
