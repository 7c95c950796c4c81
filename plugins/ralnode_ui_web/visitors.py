"""Authentication for the page: a request's session cookie or bearer token becomes a `Visitor` with scopes.

`guard.py` calls `Authenticator.recognise` for every request. Routes and templates get the visitor as `who`.
"""

from __future__ import annotations

import ipaddress
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from starlette.datastructures import Headers
from starlette.requests import HTTPConnection
from starlette.types import Scope

from ralnode.api.sockets import unmapped
from ralnode.internal.reverse_proxy import is_proxied, prefix_of
from ralnode_ui_web.accounts import Accounts
from ralnode_ui_web.bounds import FLASHES_MAX
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.sessions import Session, Sessions

_SCOPES: Final = {"admin": frozenset({"view", "add", "admin", "metrics"}), "viewer": frozenset({"view", "metrics"})}


@dataclass(frozen=True, slots=True)
class Visitor:
    """The sender of one request, and the sender's rights. `name` identifies the sender in the event log."""

    name: str
    address: str
    scopes: frozenset[str] = frozenset()
    role: str = ""
    needs_password: bool = False
    is_local: bool = False
    """Whether the request comes from this machine itself, and not through a proxy."""
    by_token: bool = False
    session: Session | None = None
    only_adds: bool = False
    """Whether the visitor's uploads are barred from replacing files and changing settings."""

    @property
    def is_signed_in(self) -> bool:
        return self.session is not None

    @property
    def may_view(self) -> bool:
        return "view" in self.scopes or self.may_change

    @property
    def may_change(self) -> bool:
        return "admin" in self.scopes

    @property
    def sees_pool(self) -> bool:
        """Tell whether the visitor may see all files, and with them the machines, the status and CIDs."""
        return self.may_view

    @property
    def may_share(self) -> bool:
        """Tell whether the visitor may create shared links and keys."""
        return self.may_change

    def may_read(self, path: str) -> bool:
        """Tell whether the visitor may read this path and everything below it."""
        return self.may_view

    def may_write(self, path: str) -> bool:
        """Tell whether the visitor may replace, rename or delete this file or folder."""
        return self.may_change

    def may_write_in(self, folder: str) -> bool:
        """Tell whether the visitor may add, delete and restore entries of this folder."""
        return self.may_change

    def flash(self, text: str) -> None:
        """Queue a message for the visitor's next page. Without a session, the message is dropped."""
        if self.session is not None:
            self.session.flashes = [*self.session.flashes, text][-FLASHES_MAX:]

    def take_flashes(self) -> list[str]:
        """Return the queued messages and clear them."""
        if self.session is None:
            return []
        flashes, self.session.flashes = self.session.flashes, []
        return flashes

    def may(self, scope: str) -> bool:
        """Tell whether the visitor has a scope. Admins have all scopes, and `metrics` is also open to viewers and to
        this machine.
        """
        if scope == "metrics" and (self.may_view or self.is_local):
            return True
        return not scope or scope in self.scopes or self.may_change


class Authenticator:
    """The identifier of one page's visitors, and the owner of their sessions. `port` returns the page's port, which
    goes into the cookie's name.
    """

    def __init__(self, accounts: Accounts, options: WebOptions, port: Callable[[], int]) -> None:
        self.accounts = accounts
        self.sessions = Sessions(options.session_idle_seconds, options.session_seconds)
        self._options = options
        self._port = port

    def recognise(self, scope: Scope) -> Visitor | None:
        """Return the visitor who sent a request, or None if it carries an unknown or expired token."""
        headers = Headers(scope=scope)
        address = unmapped((scope.get("client") or ("", 0))[0])
        is_local = _is_loopback(address) and not is_proxied(scope)
        needs_password = not self.accounts.roles
        scheme, _, secret = headers.get("authorization", "").partition(" ")
        if scheme.lower() == "bearer":
            token = self.accounts.token(secret.strip())
            if token is None:
                return None
            role = "admin" if "admin" in token.scopes else "viewer" if "view" in token.scopes else ""
            name = f"the key {token.name} at {address}"
            scopes, only_adds = frozenset(token.scopes), token.is_restricted and role != "admin"
            return Visitor(name, address, scopes, role, needs_password, is_local, by_token=True, only_adds=only_adds)
        session_id = HTTPConnection(scope).cookies.get(self._cookie_name(scope), "")
        session = self.sessions.find(session_id, time.monotonic()) if session_id else None
        if session is not None:
            name, scopes = f"{session.role} at {address}", _SCOPES[session.role]
            return Visitor(name, address, scopes, session.role, needs_password, is_local, session=session)
        scopes = frozenset({"view"} if self._is_open(is_local, needs_password) else ())
        role = "viewer" if scopes else ""
        return Visitor(f"somebody at {address}", address, scopes, role, needs_password, is_local)

    def _is_open(self, is_local: bool, needs_password: bool) -> bool:
        mode = self._options.view_without_sign_in
        return mode == "always" or (mode == "until_password" and needs_password and is_local)

    def is_live(self, visitor: Visitor) -> bool:
        """Tell whether a visitor's running stream may continue, which it may unless the visitor's session has ended."""
        return visitor.session is None or self.sessions.is_live(visitor.session, time.monotonic())

    def sign_in(self, scope: Scope, role: str) -> str:
        """Replace the browser's session with a new one, and return the Set-Cookie header for it."""
        self.sign_out(scope)
        return self._cookie(scope, self.sessions.begin(role, time.monotonic()))

    def sign_out(self, scope: Scope) -> str:
        """End the browser's session, and return the Set-Cookie header that deletes the cookie."""
        old = HTTPConnection(scope).cookies.get(self._cookie_name(scope), "")
        if old:
            self.sessions.end(old)
        return self._cookie(scope, "", "; Max-Age=0")

    def _cookie_name(self, scope: Scope) -> str:
        """Return the cookie's name. It includes the port, because browsers share cookies across ports and two nodes on
        one machine would sign each other out. A proxy's prefix tells apart the nodes behind one proxy.
        """
        prefix = prefix_of(scope)
        protection = "__Secure-" if prefix else "__Host-"  # browsers accept __Host- only with Path=/
        return f"{protection if scope['scheme'] == 'https' else ''}ralnode-{self._port()}{prefix.replace('/', '-')}"

    def _cookie(self, scope: Scope, value: str, more: str = "") -> str:
        secure = "; Secure" if scope["scheme"] == "https" else ""
        return f"{self._cookie_name(scope)}={value}; Path={prefix_of(scope) or '/'}; HttpOnly; SameSite=Strict{secure}{more}"


def _is_loopback(address: str) -> bool:
    try:
        ip = ipaddress.ip_address(address)
    except ValueError:
        return False
    mapped = ip.ipv4_mapped if isinstance(ip, ipaddress.IPv6Address) else None
    return (mapped or ip).is_loopback
