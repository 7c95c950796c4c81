"""The page's credentials: the passwords of its two roles, API tokens and one-time sign-in links.

Only hashes are stored, in `page.json` in the data folder, which only its owner can read. Passwords are settings of the
pool, and the file keeps a copy. A password that is only in the file, as earlier releases wrote it, is valid on this
machine until that role's password is set or removed in the pool. Tokens and links belong to one machine.

`sessions.py` tracks the browsers that have signed in, and `visitors.py` maps roles to rights.
"""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import Callable, Collection, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from ralnode.access.passwords import (
    DUMMY_RECORD,
    PASSWORD_BYTES_MAX,
    check_new_password,
    is_password,
    parse_record,
    password_hash,
)
from ralnode.access.reset_links import PageCredentials, rows_to_delete
from ralnode.access.sign_ins import RESET_LINKS_OWNER, SHARED_PASSWORDS_OWNER
from ralnode.api import ConfigError, Identity, LocalError, NodeApi, NotFoundError, RefusedError, UsageError
from ralnode.api.errors import concerning
from ralnode.api.files import atomic_write, read_private
from ralnode.util.wall_clock import wall_ms
from ralnode_ui_web import bounds, hashing

ROLES: Final = ("admin", "viewer")
SCOPES: Final = ("view", "add", "admin", "metrics")
TOKEN_PREFIX: Final = "ral_"  # noqa: S105  not a secret: it tells scanners of leaked secrets what they found
_DAY_MS: Final = 86_400_000
_FILE: Final = "page.json"
_FILE_BYTES_MAX: Final = 256 * 1024


@dataclass(frozen=True, slots=True)
class Token:
    """An API token, which users call a key. `digest` is the hash of the secret; the secret itself is not stored."""

    id: str
    name: str
    scopes: tuple[str, ...]
    created_unix_ms: int
    expires_unix_ms: int
    digest: str
    is_restricted: bool = False
    """Whether the scope `add` allows only new files. For tokens made before 0.3.0 it also allows replacing files and
    setting their copies.
    """
    owner_id: str = ""
    """The id of the user who made the token, if any. The token ends when that user is no longer an admin."""


@dataclass(frozen=True, slots=True)
class Link:
    """An unused one-time sign-in link. `digest` is the hash of its code."""

    digest: str
    expires_unix_ms: int


class Accounts:
    """The credential store of one page. A change is durable when its method returns. Without a `pool`, passwords are
    valid on this machine only.
    """

    def __init__(self, folder: Path, now_ms: Callable[[], int] = wall_ms, pool: NodeApi | None = None) -> None:
        self._pool = pool
        self._adopted: frozenset[str] = frozenset()
        """The roles that have a password here only because another machine set it."""
        self._path = folder / _FILE
        self._now_ms = now_ms
        self._passwords: dict[str, dict[str, Any]] = {}
        self._tokens: list[Token] = []
        self._links: list[Link] = []
        self.signed_out: frozenset[str] = frozenset()
        """The rows of the sign-ins that were ended here, and that this machine has yet to delete from the pool."""
        self._has_credential_ended = False
        """Whether the admin password or an admin key has ended since `end_reset_links` last succeeded."""
        self._changing = asyncio.Lock()
        self._hashing = asyncio.Lock()

    def load(self) -> None:
        """Read the credentials file. Raises ConfigError if it is damaged, and LocalError if it cannot be read."""
        data = read_private(self._path, _FILE_BYTES_MAX)
        try:
            table = json.loads(data or b"{}")
            self._passwords = {role: dict(table["passwords"][role]) for role in table.get("passwords", {})}
            self._adopted = frozenset(table.get("adopted", ()))
            self.signed_out = frozenset(map(str, table.get("signed_out", ())))
            restricted = table.get("restricted_tokens", ())
            self._tokens = [
                Token(**{**each, "scopes": tuple(each["scopes"]), "is_restricted": each["id"] in restricted})
                for each in table.get("tokens", [])
            ]
            self._tokens += [
                Token(**{**each, "scopes": tuple(each["scopes"])}) for each in table.get("user_tokens", [])
            ]
            self._links = [Link(**each) for each in table.get("links", [])]
        except (TypeError, ValueError, KeyError, AttributeError, RecursionError) as error:
            raise ConfigError(
                f"cannot use {self._path}, it is damaged: {error}. Nothing was changed. Move it away, and set the password "
                "again (ralnode password)"
            ) from error

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles that have a password."""
        return tuple(role for role in ROLES if role in self._passwords)

    @property
    def has_own_password(self) -> bool:
        """Tell whether a password was set on this machine itself, even if another machine has changed it since."""
        return any(role not in self._adopted for role in self.roles)

    async def set_password(self, role: str, password: str) -> None:
        """Set a role's password for the whole pool. Raises UsageError for an unknown role, or a password that is too
        short or too long.
        """
        _check_role(role)
        check_new_password(password)
        await self._change_password(role, await self._run_hashing(password_hash, password))

    async def remove_password(self, role: str) -> None:
        """Remove a role's password. Without an admin password, an admin can sign in only with a one-time link."""
        _check_role(role)
        await self._change_password(role, None)

    async def _change_password(self, role: str, record: dict[str, Any] | None) -> None:
        async with self._changing:
            if self._pool is not None:
                await self._pool.change_pool_settings(SHARED_PASSWORDS_OWNER, {role: json.dumps(record)})
            self._adopted -= {role}
            self._has_credential_ended |= role == "admin"
            await self._save(passwords=_with_password(self._passwords, role, record))

    async def adopt(self, role: str, changed: Callable[[str], None]) -> None:
        """Copy a role's password from the pool's settings, and call `changed(role)` if it differs from the local one.

        The new password takes effect even if the file cannot be written, because a failing disk must not keep an old
        password valid. Raises RalnodeError if the setting cannot be read or the file cannot be written.
        """
        if self._pool is None:
            return
        async with self._changing:
            text = (await self._pool.pool_settings(SHARED_PASSWORDS_OWNER)).get(role)
            if text is None or (record := _parse_password(role, text)) == self._passwords.get(role):
                return
            if role not in self._passwords:
                self._adopted |= {role}
            self._passwords = _with_password(self._passwords, role, record)
            self._has_credential_ended |= role == "admin"
            changed(role)
            await self._save()

    async def is_password(self, role: str, password: str) -> bool:
        """Tell whether `password` is the role's password. The check takes just as long if the role has none."""
        known = self._passwords.get(role, DUMMY_RECORD)
        right = await self._run_hashing(is_password, password[:PASSWORD_BYTES_MAX], known)
        return bool(right) and role in self._passwords

    @property
    def tokens(self) -> tuple[Token, ...]:
        return tuple(self._tokens)

    async def add_token(self, name: str, scopes: Sequence[str], days: int, owner_id: str = "") -> str:
        """Create a token that is valid for `days`, and return its secret, which cannot be shown again. Raises
        UsageError for a bad name, scope or duration, and RefusedError if there are too many tokens.
        """
        unknown = [scope for scope in scopes if scope not in SCOPES]
        if unknown or not scopes:
            with concerning("scope"):
                raise UsageError(f"a key needs one or more of the scopes {', '.join(SCOPES)}. Nothing was changed")
        if not name or len(name) > 64 or not name.isprintable() or any(token.name == name for token in self._tokens):
            with concerning("name"):
                raise UsageError(
                    "a key needs a name of its own, of at most 64 printable characters. Nothing was changed"
                )
        if not 0 < days <= bounds.TOKEN_DAYS_MAX:
            with concerning("days"):
                raise UsageError(f"a key lasts from 1 to {bounds.TOKEN_DAYS_MAX} days. Nothing was changed")
        if len(self._tokens) >= bounds.TOKENS_MAX:
            raise RefusedError(f"there are {bounds.TOKENS_MAX} keys already; remove one first. Nothing was changed")
        secret, now = hashing.new_secret(TOKEN_PREFIX), self._now_ms()
        scopes = tuple(scope for scope in SCOPES if scope in scopes)
        record = Token(
            secrets.token_hex(4),
            name,
            scopes,
            now,
            now + days * _DAY_MS,
            hashing.digest(secret),
            is_restricted=True,
            owner_id=owner_id,
        )
        async with self._changing:
            await self._save(tokens=[*self._tokens, record])
        return secret

    async def remove_token(self, word: str) -> Token:
        """Remove and return the token whose id or name is `word`. Raises NotFoundError if there is none."""
        found = next((token for token in self._tokens if word in (token.id, token.name)), None)
        if found is None:
            raise NotFoundError(f"there is no key {word[:80]!r}; see: ralnode key list")
        async with self._changing:
            await self._save(tokens=[token for token in self._tokens if token != found])
        self._has_credential_ended |= "admin" in found.scopes
        return found

    async def remove_orphaned_tokens(self, admin_ids: Collection[str]) -> None:
        """Remove the tokens that were made by a user who is not among these admins."""
        async with self._changing:
            kept = [token for token in self._tokens if not token.owner_id or token.owner_id in admin_ids]
            if kept != self._tokens:
                await self._save(tokens=kept)

    def describe(self) -> dict[str, Any]:
        """Return the roles with passwords and the tokens, as `ManagedUi.administer` lists them."""
        tokens = [
            {"id": each.id, "name": each.name, "scopes": each.scopes, "expires_unix_ms": each.expires_unix_ms}
            for each in self._tokens
        ]
        return {"accounts": self.roles, "tokens": tokens}

    async def end_reset_links(self, identity: Identity) -> None:
        """Delete the reset links that have ended with a credential of this page, so that other machines refuse them too.

        Raises RalnodeError if the pool's settings cannot be read or changed. The next call then tries again.
        """
        if self._pool is None:
            return
        async with self._changing:
            has_ended = self._has_credential_ended
            rows = await self._pool.pool_settings(RESET_LINKS_OWNER)
            page = PageCredentials.from_answer(self.describe())
            if names := rows_to_delete(rows, identity, page, has_credential_ended=has_ended):
                await self._pool.change_pool_settings(RESET_LINKS_OWNER, dict.fromkeys(names))
            if has_ended:
                self._has_credential_ended = False

    def token(self, secret: str) -> Token | None:
        """Return the token with this secret, or None if it is unknown or has expired."""
        wanted = hashing.digest(secret)
        for token in self._tokens:
            if hashing.same(token.digest, wanted):
                return token if token.expires_unix_ms > self._now_ms() else None
        return None

    async def new_link(self) -> str:
        """Create a one-time sign-in link and return its code."""
        code = hashing.new_secret()
        record = Link(hashing.digest(code), self._now_ms() + bounds.LINK_SECONDS * 1000)
        async with self._changing:
            await self._save(links=[*self._fresh_links(), record][-bounds.LINKS_MAX :])
        return code

    async def use_link(self, code: str) -> bool:
        """Use up a one-time link, and tell whether it was still valid."""
        wanted = hashing.digest(code)
        async with self._changing:
            fresh = self._fresh_links()
            rest = [link for link in fresh if not hashing.same(link.digest, wanted)]
            if len(rest) == len(fresh):
                return False
            await self._save(links=rest)
        return True

    async def set_signed_out(self, names: frozenset[str]) -> None:
        """Replace `signed_out`. That takes effect at once, even if writing the file then raises LocalError."""
        self.signed_out = names
        async with self._changing:
            await self._save()

    def _fresh_links(self) -> list[Link]:
        return [link for link in self._links if link.expires_unix_ms > self._now_ms()]

    async def _run_hashing(self, work: Callable[..., Any], *arguments: Any) -> Any:
        """Run a password hash in a thread, one at a time, because many concurrent sign-ins would take a gigabyte of
        memory.
        """
        async with self._hashing:
            return await asyncio.to_thread(work, *arguments)

    async def _save(
        self,
        passwords: dict[str, dict[str, Any]] | None = None,
        tokens: list[Token] | None = None,
        links: list[Link] | None = None,
    ) -> None:
        """Write the file with the given parts replaced, and only then update the state in memory."""
        passwords = self._passwords if passwords is None else passwords
        tokens = self._tokens if tokens is None else tokens
        links = self._links if links is None else links
        table = {
            "passwords": passwords,
            "adopted": sorted(self._adopted),
            # The last release reads `is_restricted` from a list of its own, and would otherwise widen a token's rights.
            "tokens": [
                {key: value for key, value in asdict(each).items() if key not in ("is_restricted", "owner_id")}
                for each in tokens
                if not each.owner_id
            ],
            "user_tokens": [asdict(each) for each in tokens if each.owner_id],
            "restricted_tokens": [token.id for token in tokens if token.is_restricted],
            "links": [asdict(link) for link in links],
            "signed_out": sorted(self.signed_out),
        }
        try:
            await asyncio.to_thread(atomic_write, self._path, json.dumps(table, indent=1).encode())
        except OSError as error:
            raise LocalError(f"cannot write {self._path}: {error.strerror}. What was there is unchanged") from error
        self._passwords, self._tokens, self._links = passwords, tokens, links


def _with_password(
    passwords: dict[str, dict[str, Any]], role: str, record: dict[str, Any] | None
) -> dict[str, dict[str, Any]]:
    return passwords | {role: record} if record else {key: value for key, value in passwords.items() if key != role}


def _parse_password(role: str, text: str) -> dict[str, Any] | None:
    try:
        record: dict[str, Any] | None = json.loads(text)
        if record is not None:
            parse_record(record)
    except ValueError, RecursionError:
        raise ConfigError(f"the pool's {role} password cannot be read; set it again (ralnode password)") from None
    return record


def _check_role(role: str) -> None:
    if role not in ROLES:
        raise UsageError(f"{role[:80]!r} is not a role; choose from: {', '.join(ROLES)}. Nothing was changed")
