"""Who may sign in: passwords of the two roles, tokens of programs, one-time links. Keeps only hashes, in a file for its owner alone.

Passwords belong to the pool, and the file has a copy. A password that only the file has, as earlier releases wrote
it, counts on this machine until that role's password is set or removed in the pool. Tokens and links stay per machine.

Sessions, which come of it, are sessions.py's; what a role may do is visitors.py's.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from ralnode.api import ConfigError, LocalError, NodeApi, NotFoundError, RefusedError, UsageError
from ralnode.api.files import atomic_write, read_private
from ralnode_ui_web import hashing
from ralnode_ui_web.bounds import (
    LINK_SECONDS,
    LINKS_MAX,
    PASSWORD_BYTES_MAX,
    PASSWORD_CHARS_MIN,
    TOKEN_DAYS_MAX,
    TOKENS_MAX,
)

ROLES: Final = ("admin", "viewer")
SCOPES: Final = ("view", "add", "admin", "metrics")
TOKEN_PREFIX: Final = "ral_"  # noqa: S105  not a secret: it tells scanners of leaked secrets what they found
_DAY_MS: Final = 86_400_000
_FILE: Final = "page.json"
_OWNER: Final = "web"
"""Of the pool's settings: a role's hash as JSON, or `null` once its password was removed."""
_FILE_BYTES_MAX: Final = 256 * 1024


def wall_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass(frozen=True, slots=True)
class Token:
    """`digest` is the hash of the secret; the secret itself is not stored."""

    id: str
    name: str
    scopes: tuple[str, ...]
    created_unix_ms: int
    expires_unix_ms: int
    digest: str
    is_restricted: bool = False
    """Whether the scope `add` only adds. With keys made before 0.3.0 it also replaces files and sets their copies."""


@dataclass(frozen=True, slots=True)
class Link:
    digest: str
    expires_unix_ms: int


class Accounts:
    """Changes are durable on return. One per page. Without a `pool`, passwords stay on this machine."""

    def __init__(self, folder: Path, now_ms: Callable[[], int] = wall_ms, pool: NodeApi | None = None) -> None:
        self._pool = pool
        self._adopted: frozenset[str] = frozenset()
        """Roles that have a password here only because another machine set one."""
        self._path = folder / _FILE
        self._now_ms = now_ms
        self._passwords: dict[str, dict[str, Any]] = {}
        self._tokens: list[Token] = []
        self._links: list[Link] = []
        self._changing = asyncio.Lock()
        self._hashing = asyncio.Lock()

    def load(self) -> None:
        """Raises ConfigError, LocalError."""
        data = read_private(self._path, _FILE_BYTES_MAX)
        try:
            table = json.loads(data or b"{}")
            self._passwords = {role: dict(table["passwords"][role]) for role in table.get("passwords", {})}
            self._adopted = frozenset(table.get("adopted", ()))
            restricted = table.get("restricted_tokens", ())
            self._tokens = [
                Token(**{**each, "scopes": tuple(each["scopes"]), "is_restricted": each["id"] in restricted})
                for each in table.get("tokens", [])
            ]
            self._links = [Link(**each) for each in table.get("links", [])]
        except (TypeError, ValueError, KeyError, AttributeError, RecursionError) as error:
            raise ConfigError(
                f"cannot use {self._path}, it is damaged: {error}. Nothing was changed. Move it away, and set the password "
                "again (ralnode password)"
            ) from error

    @property
    def roles(self) -> tuple[str, ...]:
        """Those that have a password."""
        return tuple(role for role in ROLES if role in self._passwords)

    @property
    def has_own_password(self) -> bool:
        """Whether somebody gave this very machine a password, even if another machine has changed it since."""
        return any(role not in self._adopted for role in self.roles)

    async def set_password(self, role: str, password: str) -> None:
        """Raises UsageError for a password or role that cannot be."""
        _check_role(role)
        if len(password) < PASSWORD_CHARS_MIN or len(password.encode("utf-8", "replace")) > PASSWORD_BYTES_MAX:
            raise UsageError(
                f"a password needs at least {PASSWORD_CHARS_MIN} characters (at most {PASSWORD_BYTES_MAX} bytes). "
                "Nothing was changed"
            )
        await self._change_password(role, await self._in_turn(hashing.password_hash, password))

    async def remove_password(self, role: str) -> None:
        """The last admin can go too: then one-time links are the only way in."""
        _check_role(role)
        await self._change_password(role, None)

    async def _change_password(self, role: str, made: dict[str, Any] | None) -> None:
        async with self._changing:
            if self._pool is not None:
                await self._pool.change_pool_settings(_OWNER, {role: json.dumps(made)})
            self._adopted -= {role}
            await self._save(passwords=_with_password(self._passwords, role, made))

    async def adopt(self, role: str, changed: Callable[[str], None]) -> None:
        """Take over the pool's password of a role, and call `changed(role)` if it is another. Raises RalnodeError.

        It is in force even if the file cannot be written: a failing disk must not keep an old password alive."""
        if self._pool is None:
            return
        async with self._changing:
            text = (await self._pool.pool_settings(_OWNER)).get(role)
            if text is None or (made := _parse_password(role, text)) == self._passwords.get(role):
                return
            if role not in self._passwords:
                self._adopted |= {role}
            self._passwords = _with_password(self._passwords, role, made)
            changed(role)
            await self._save()

    async def is_password(self, role: str, password: str) -> bool:
        """As slow when there is no such role."""
        known = self._passwords.get(role, hashing.NOBODY)
        right = await self._in_turn(hashing.is_password, password[:PASSWORD_BYTES_MAX], known)
        return bool(right) and role in self._passwords

    @property
    def tokens(self) -> tuple[Token, ...]:
        return tuple(self._tokens)

    async def add_token(self, name: str, scopes: Sequence[str], days: int) -> str:
        """The secret, which is shown once. Raises UsageError, RefusedError."""
        unknown = [scope for scope in scopes if scope not in SCOPES]
        if unknown or not scopes:
            raise UsageError(f"a key needs one or more of the scopes {', '.join(SCOPES)}. Nothing was changed")
        if not name or len(name) > 64 or not name.isprintable() or any(token.name == name for token in self._tokens):
            raise UsageError("a key needs a name of its own, of at most 64 printable characters. Nothing was changed")
        if not 0 < days <= TOKEN_DAYS_MAX:
            raise UsageError(f"a key lasts from 1 to {TOKEN_DAYS_MAX} days. Nothing was changed")
        if len(self._tokens) >= TOKENS_MAX:
            raise RefusedError(f"there are {TOKENS_MAX} keys already; remove one first. Nothing was changed")
        secret, now = hashing.new_secret(TOKEN_PREFIX), self._now_ms()
        scopes = tuple(scope for scope in SCOPES if scope in scopes)
        made = Token(
            secrets.token_hex(4), name, scopes, now, now + days * _DAY_MS, hashing.digest(secret), is_restricted=True
        )
        async with self._changing:
            await self._save(tokens=[*self._tokens, made])
        return secret

    async def remove_token(self, word: str) -> Token:
        """By its id or name. Raises NotFoundError."""
        found = next((token for token in self._tokens if word in (token.id, token.name)), None)
        if found is None:
            raise NotFoundError(f"there is no key {word[:80]!r}; see: ralnode key list")
        async with self._changing:
            await self._save(tokens=[token for token in self._tokens if token != found])
        return found

    def token(self, secret: str) -> Token | None:
        """The one that this is the secret of, if it has not expired."""
        wanted = hashing.digest(secret)
        for token in self._tokens:
            if hashing.same(token.digest, wanted):
                return token if token.expires_unix_ms > self._now_ms() else None
        return None

    async def new_link(self) -> str:
        """The code of a one-time link."""
        code = hashing.new_secret()
        made = Link(hashing.digest(code), self._now_ms() + LINK_SECONDS * 1000)
        async with self._changing:
            await self._save(links=[*self._fresh_links(), made][-LINKS_MAX:])
        return code

    async def use_link(self, code: str) -> bool:
        """Whether it was fresh; it is used up afterwards."""
        wanted = hashing.digest(code)
        async with self._changing:
            fresh = self._fresh_links()
            rest = [link for link in fresh if not hashing.same(link.digest, wanted)]
            if len(rest) == len(fresh):
                return False
            await self._save(links=rest)
        return True

    def _fresh_links(self) -> list[Link]:
        return [link for link in self._links if link.expires_unix_ms > self._now_ms()]

    async def _in_turn(self, work: Callable[..., Any], *arguments: Any) -> Any:
        """One at a time, or many sign-ins at once would take a gigabyte."""
        async with self._hashing:
            return await asyncio.to_thread(work, *arguments)

    async def _save(
        self,
        passwords: dict[str, dict[str, Any]] | None = None,
        tokens: list[Token] | None = None,
        links: list[Link] | None = None,
    ) -> None:
        """First the file, then what is in force."""
        passwords = self._passwords if passwords is None else passwords
        tokens = self._tokens if tokens is None else tokens
        links = self._links if links is None else links
        table = {
            "passwords": passwords,
            "adopted": sorted(self._adopted),
            # Earlier releases refuse a token with a field that they do not know, but ignore a further list.
            "tokens": [
                {key: value for key, value in asdict(each).items() if key != "is_restricted"} for each in tokens
            ],
            "restricted_tokens": [token.id for token in tokens if token.is_restricted],
            "links": [asdict(link) for link in links],
        }
        try:
            await asyncio.to_thread(atomic_write, self._path, json.dumps(table, indent=1).encode())
        except OSError as error:
            raise LocalError(f"cannot write {self._path}: {error.strerror}. What was there is unchanged") from error
        self._passwords, self._tokens, self._links = passwords, tokens, links


def _with_password(
    passwords: dict[str, dict[str, Any]], role: str, made: dict[str, Any] | None
) -> dict[str, dict[str, Any]]:
    return passwords | {role: made} if made else {key: value for key, value in passwords.items() if key != role}


def _parse_password(role: str, text: str) -> dict[str, Any] | None:
    try:
        made: dict[str, Any] | None = json.loads(text)
        if made is not None:
            hashing.parse_record(made)
    except (ValueError, RecursionError):
        raise ConfigError(f"the pool's {role} password cannot be read; set it again (ralnode password)") from None
    return made


def _check_role(role: str) -> None:
    if role not in ROLES:
        raise UsageError(f"{role[:80]!r} is not a role; choose from: {', '.join(ROLES)}. Nothing was changed")
