"""Builds the warning that a new password will cross the network unencrypted. Commands that set a password print it."""

from __future__ import annotations

from urllib.parse import urlsplit

from ralnode.util.ip_addresses import is_loopback


def clear_text_notes(page_url: str, *, opens_webdav: bool = False) -> list[str]:
    """Return the warning for a password that is typed at this address, or no sentence if nobody can overhear it."""
    address = urlsplit(page_url)
    if not address.hostname or is_loopback(address.hostname):
        return []
    if address.scheme == "http":
        return ["At an http:// address, the password crosses your network unencrypted. See `ralnode https --help`."]
    return ["At an http:// address, such as WebDAV's, the password travels unencrypted."] if opens_webdav else []
