"""Makes Samba follow the pool's users: their accounts, their shares and their open sessions. The root helper calls this.

The shares' sections lie in /run. They can therefore be withdrawn on a full disk, and old rights never outlast a reboot.
"""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import starmap
from typing import Final

from ralnode.api import ConfigError, RalnodeError
from ralnode.internal.system.units import systemctl
from ralnode_smb import accounts, configuration, other_shares, samba, state
from ralnode_smb.machine import replace_text
from ralnode_smb.messages import SmbAccounts
from ralnode_smb.places import Places
from ralnode_smb.share import OWNER, comparable
from ralnode_smb.units import installed_shares
from ralnode_smb.user_plan import SambaPlan, make_plan

_FORMER_NAMES_MAX: Final = 4096
"""The number of former shares whose names stay reserved. It keeps the node from filling root's disk."""
_REFUSE_ALL: Final = {"hosts allow": "", "hosts deny": "ALL"}
_PROBE_CLIENTS: Final = {"socket options": "TCP_NODELAY TCP_KEEPIDLE=10 TCP_KEEPINTVL=10 TCP_KEEPCNT=120"}
"""A holder that was cut off may keep the address, although its clients have gone on at another machine. Such a client
answers the next probe with a reset, which ends its session. A silent client keeps its session for 20 minutes.
"""


def apply(places: Places, setup: state.Setup, answer: SmbAccounts, before: SambaPlan, pool_ip: str) -> SambaPlan:
    """Bring Samba from the plan `before` to one for the node's answer, and return it. After an error, call `close`.

    If the shares' names differ from the pool's, Samba refuses all clients at `pool_ip`.
    """
    places.users_config.parent.parent.mkdir(parents=True, exist_ok=True)
    places.users_config.parent.mkdir(0o700, exist_ok=True)
    others, hashes = other_shares.read_sections(places), accounts.read_hashes(places)
    plan = make_plan(
        answer.accounts,
        setup.private_key,
        other_users=_other_users(places, hashes),
        other_shares=others,
        earlier_folders=setup.folders,
        earlier_holders=setup.holders,
        pool_names=answer.names,
        is_only_server=not answer.other_machines,
    )
    _configure_address(places, pool_ip, _REFUSE_ALL if plan.conflict else _PROBE_CLIENTS)
    accounts.write_hashes(places, {login.account: login.nt_hash for login in plan.logins})
    former_names = [name for name in before.folders if comparable(name) not in map(comparable, others)]
    _publish(places, plan, former_names, others, setup, has_pool_ip=bool(pool_ip))
    if plan != before or not plan.logins:
        _disconnect(places, plan, before)
    for name in accounts.user_accounts().keys() - {login.account for login in plan.logins}:
        with suppress(RalnodeError):  # the account opens nothing any more, and the next call tries again
            accounts.delete(name)
    former = [each for each in setup.folders.items() if each[0] not in plan.folders][-_FORMER_NAMES_MAX:]
    if (changed := replace(setup, folders={**dict(former), **plan.folders}, holders=dict(plan.holders))) != setup:
        state.write_setup(places, changed)
    return plan


def _configure_address(places: Places, ip: str, settings: Mapping[str, str]) -> None:
    """Give Samba settings for the clients at one address of this machine, or at none if `ip` is empty."""
    for file in places.users_config.parent.glob(places.address_config("*").name):
        if file != places.address_config(ip):
            file.unlink()
    if ip:
        replace_text(places.address_config(ip), configuration.section("global", settings))


def close(places: Places, *, is_samba_hung: bool = False) -> None:
    """Withdraw the users' shares and end their sessions. If Samba does not obey, stop the mount below the shares."""
    stop_mount = partial(systemctl, "stop", "--no-block", places.pool_unit.name, may_fail=True)
    if is_samba_hung:  # there is no time to wait for it again
        stop_mount()
    try:
        places.users_config.unlink(missing_ok=True)
        samba.reload(places.samba_config)
        samba.end_sessions(places.samba_config, accounts.user_accounts().values())
    except RalnodeError, OSError:
        stop_mount()


def _other_users(places: Places, samba_accounts: Collection[str]) -> dict[str, str]:
    """Return the names that Samba's other users have, each with the shell command that frees it."""
    commands: defaultdict[str, list[str]] = defaultdict(list)
    for share in installed_shares(places):
        commands[share.user].append(f"sudo ralnode smb remove {shlex.quote(share.name)}")
    for name in samba_accounts:
        if not accounts.is_user_account(name):
            commands[name].append(f"sudo smbpasswd -x {shlex.quote(name)}")
    return {name: " && ".join(steps) for name, steps in commands.items()}


def _user_map(plan: SambaPlan) -> str:
    """Return Samba's `username map`. Each spelling has its own line, because Samba reads at most 511 bytes of one."""
    lines = []
    for login in plan.logins:
        lines += [f'!{login.account} = "{spelling}"\n' for spelling in login.spellings]
    return "".join(lines)


def _publish(
    places: Places,
    plan: SambaPlan,
    former_names: Sequence[str],
    others: samba.Sections,
    setup: state.Setup,
    *,
    has_pool_ip: bool,
) -> None:
    """Write the plan's sections, and raise ConfigError unless Samba understands them as they are meant."""
    common = configuration.common_settings(
        places.pool_mount_point,
        has_lookup_module=samba.has_lookup_module(),
        requires_encryption=setup.requires_encryption or samba.requires_encryption(places.samba_config),
    )
    common |= {"available": "yes", "browseable": "yes", "force user": OWNER, "read only": "yes", "read list": ""}
    common["invalid users"] = others.get("global", {}).get("invalid users", "")  # without the users' own group
    sections = {
        name: {
            "path": str(places.pool_mount_point / folder),
            "valid users": " ".join(sorted(login.account for login in plan.readers(folder))),
            "write list": " ".join(sorted(login.account for login in plan.writers(folder))),
            **common,
        }
        for name, folder in plan.folders.items()
        if plan.readers(folder)  # an empty `valid users` would let everybody in
    }
    # A connected client's process would keep a section that merely vanished, and [homes] would offer each account a home.
    unwanted = (*former_names, *(login.account for login in plan.logins))
    closed = {name: {"available": "no", "browseable": "no"} for name in unwanted}
    replace_text(places.user_map, _user_map(plan))
    # With several channels, one process would serve a client at both addresses, and a takeover would end all its sessions.
    channels = {"server multi channel support": "no"} if has_pool_ip else {}
    # Samba replaces %i with the address at which a client has connected.
    by_address = {"global": {**channels, "include": str(places.address_config("%i"))}}
    replace_text(places.users_config, "".join(starmap(configuration.section, (by_address | closed | sections).items())))
    found = samba.read_sections(places.samba_config, "the shares of the pool's users")
    if found.get("global", {}).get("username map") != str(places.user_map):
        raise ConfigError(f"Samba does not read {places.shares_config}. Run `sudo ralnode smb enable` again")
    for name, settings in sections.items():
        effective = found["global"] | found.get(name, {})
        if any(effective.get(key, "") != settings[key] for key in ("path", "valid users", "write list")):
            raise ConfigError(f"Samba would misread the share {name!r}")


def _disconnect(places: Places, plan: SambaPlan, before: SambaPlan) -> None:
    """End whatever the new plan forbids. Samba checks rights only when a client connects, so a reload is not enough."""
    samba.reload(places.samba_config)
    logins = {login.account: login for login in plan.logins}
    staying = (old for old in before.logins if old.account in logins)
    lost = {old.account for old in staying if not logins[old.account].keeps_all_of(old, plan.folders.values())}
    uids = [uid for name, uid in accounts.user_accounts().items() if name in lost or name not in logins]
    samba.end_sessions(places.samba_config, uids)
    for name, _ in before.folders.items() - plan.folders.items():
        samba.run("smbcontrol", f"--configfile={places.samba_config}", "all", "close-share", name)
