"""Extracts and hides the credentials in the URL of a Kubo node's RPC interface, from which ralnode can pull content.

A URL is `http://USER:PASSWORD@host` for basic authentication, or `http://TOKEN@host` for a bearer token.
"""

from __future__ import annotations

import os
import re
from base64 import b64encode
from typing import Final
from urllib.parse import unquote_to_bytes

from ralnode.api import RefusedError, UsageError

DENIED: Final = (401, 403)
"""The HTTP statuses with which Kubo refuses access."""
# The match runs to the last "@", because people do not escape "/" or "#" in a password.
_USER_INFO: Final = re.compile(r"\A([A-Za-z+]+://|)(.*)@", re.DOTALL)


def without_credentials(url: str) -> str:
    """Return the URL to connect to."""
    return _USER_INFO.sub(r"\1", url)


def redacted(url: str) -> str:
    """Mask the credentials of a URL, also of a malformed one, for a message."""
    return _USER_INFO.sub(r"\1***@", url)


def with_escaped_commas(url: str) -> str:
    """Escape the commas in a URL's credentials, so that it can stand in a list."""
    return _USER_INFO.sub(lambda found: found[0].replace(",", "%2C"), url)


def authorization_headers(url: str) -> dict[str, str]:
    """Return the header for the URL's credentials, if it has any. Raises UsageError."""
    found = _USER_INFO.match(url)
    if found is None:
        return {}
    secret = unquote_to_bytes(os.fsencode(found[2]))
    if ":" in found[2]:
        return {"Authorization": f"Basic {b64encode(secret).decode()}"}
    if not re.fullmatch(rb"[ -~]+", secret):
        raise UsageError(f"the token in {redacted(url)[:200]} is empty or not printable ASCII. Nothing was fetched")
    return {"Authorization": f"Bearer {secret.decode()}"}


def access_denied(url: str, command: str) -> RefusedError:
    """Explain Kubo's refusal, which is the same for missing and wrong credentials and for a path not allowed."""
    return RefusedError(
        f"{url} denies access to /api/v0/{command}. Give credentials from Kubo's API.Authorizations whose "
        "AllowedPaths include that path: http://USER:PASSWORD@HOST:5001, or http://TOKEN@HOST:5001"
    )
