"""The pool keeps an NT hash only for a serving machine's key, and only for the user's current password."""

import pytest
from pools.home_nodes import Home, know_each_other
from pools.household import PASSWORD, household
from waits import until

from ralnode.access import nt_hashes, passwords
from ralnode.access.smb_passwords import KEYS_OWNER, SmbPasswords, write_hashes
from ralnode.api import NotFoundError, RalnodeError, UsageError
from ralnode.engine.cluster.features import FLOOR, SMB_USERS
from ralnode.protocol.jsonable import from_jsonable, to_jsonable
from ralnode_smb import sending
from ralnode_smb.messages import SendParams, Server, SmbAccounts
from ralnode_smb.node.accounts import COMMANDS

PRIVATE_KEY = nt_hashes.new_private_key()
PUBLIC_KEY = nt_hashes.public_key_of(PRIVATE_KEY)
HASH = nt_hashes.nt_hash(PASSWORD)


@pytest.fixture(autouse=True)
def cheap_passwords(monkeypatch):
    monkeypatch.setattr(passwords, "_N", 16)


async def hashes_of(house):
    return {
        each["name"]: nt_hashes.unseal(PRIVATE_KEY, each["sealed_hash"], each["id"], each["password_digest"])
        for each in (await house.run("smb_accounts"))["accounts"]
        if each["sealed_hash"]
    }


async def count_rows(house):
    return len((await house.node.namespace.read(SmbPasswords.read)).hashes)


def test_the_hashes_are_those_of_rfc_1320_and_of_ntlm():
    assert nt_hashes.md4(b"").hex() == "31d6cfe0d16ae931b73c59d7e0c089c0"
    assert nt_hashes.md4(b"1234567890" * 8).hex() == "e33b4ddc9c38f2199c3e7b164fcc0536"
    assert nt_hashes.nt_hash("Password").hex() == "a4f49c406510bdcab6824ee7c30fd852"
    assert nt_hashes.nt_hash("Zoe\u0308") == nt_hashes.nt_hash("Zoë")


def test_a_hash_opens_only_with_its_key_its_user_and_its_password():
    good = [PRIVATE_KEY, nt_hashes.seal(PUBLIC_KEY, PASSWORD, "id", "digest"), "id", "digest"]
    assert nt_hashes.unseal(*good) == HASH
    for index, bad in [(0, nt_hashes.new_private_key()), (1, ""), (1, "00" * 64), (1, "ü"), (2, "other"), (3, "other")]:
        with pytest.raises(ValueError, match=r"sealed|hexadecimal"):
            nt_hashes.unseal(*good[:index], bad, *good[index + 1 :])


@pytest.mark.slow
async def test_users_gain_smb_at_their_next_sign_in_on_any_machine(tmp_path, monkeypatch):
    def agree():
        return attic.node.engine.version_vector() == desk.node.engine.version_vector()

    monkeypatch.setattr("ralnode_gateway_webdav.credentials._SMB_KEYS_SECONDS", 0)
    home = Home(tmp_path)
    async with household(home) as attic, household(home, "desk") as desk:
        await until(lambda: know_each_other(attic.node, desk.node))
        for name in ("page", "drive", "absent"):
            await desk.add_user(name, write=["own"])
        await desk.webdav("drive", PASSWORD, "GET", "/")  # WebDAV now remembers the password
        await attic.run("smb_register", public_key=PUBLIC_KEY)
        await until(agree)
        assert SMB_USERS in attic.node.engine.active_features and not await count_rows(attic)
        await desk.sign_in("page")
        await desk.webdav("drive", PASSWORD, "GET", "/")
        await desk.webdav("absent", "a guess", "GET", "/")
        await desk.run("user_add", name="new", password=PASSWORD, admin=True)
        await until(agree)
        await attic.run("smb_register", public_key=PUBLIC_KEY)
        assert await hashes_of(attic) == dict.fromkeys(["page", "drive", "new"], HASH)
        assert not await hashes_of(desk) and (await desk.run("smb_accounts"))["other_machines"] == ["attic"]
        await attic.run("smb_withdraw")
        await attic.sign_in("page")
        assert not await count_rows(attic)


@pytest.mark.slow
async def test_a_hash_ends_with_its_password_its_user_and_its_key(tmp_path):
    async with household(Home(tmp_path)) as house:
        await house.run("smb_register", public_key=PUBLIC_KEY)
        for name in ("teen", "guest"):
            await house.add_user(name, write=["own"])
        old = house.node.users.named("teen")
        await house.run("user_set", name="teen", password="another password")
        await house.node.namespace.change(lambda batch: write_hashes(batch, old, PASSWORD, [house.node.identity.id]))
        await house.run("user_remove", name="guest")
        assert (
            await hashes_of(house) == {"teen": nt_hashes.nt_hash("another password")} and await count_rows(house) == 1
        )
        await house.run("smb_register", public_key=nt_hashes.public_key_of(nt_hashes.new_private_key()))
        house.node.engine.clock_fault = lambda _: "This machine's clock is wrong."
        await house.sign_in("teen", "another password")
        assert not await count_rows(house)


@pytest.mark.slow
async def test_bad_keys_and_those_of_unknown_machines_get_no_hash(tmp_path):
    async with household(Home(tmp_path)) as house:
        for key in ("", "zz", "00" * 32):
            with pytest.raises(UsageError, match="public key"):
                await house.run("smb_register", public_key=key)
        with pytest.raises(RalnodeError):
            await house.node.api.command("smb_register", {"public_key": PUBLIC_KEY})
        assert house.node.engine.active_features == {"file groups", *FLOOR}
        await house.node.api.change_pool_settings(
            KEYS_OWNER, {house.node.identity.id.hex(): "zz", "ab" * 32: PUBLIC_KEY}
        )
        await house.add_user("teen", write=["own"])
        assert not await count_rows(house)


def test_a_machine_cannot_pose_as_another_by_its_name_or_by_replacing_its_key():
    other_key = nt_hashes.public_key_of(nt_hashes.new_private_key())
    garage, fingerprint = Server("garage", PUBLIC_KEY), nt_hashes.fingerprint_of(PUBLIC_KEY)
    posers = [Server(fingerprint, other_key), Server("garage", other_key)]
    assert (
        sending.find_recipient([*posers, garage], fingerprint) == sending.find_recipient([garage], "garage") == garage
    )
    with pytest.raises(NotFoundError):
        sending.find_recipient(posers, fingerprint)
    with pytest.raises(UsageError, match="2 machines"):
        sending.find_recipient([*posers, garage], "garage")


@pytest.mark.slow
async def test_sending_brings_back_neither_a_removed_user_nor_an_old_password(tmp_path):
    home, holder_key = Home(tmp_path), nt_hashes.new_private_key()
    async with household(home) as attic, household(home, "desk") as desk:
        await until(lambda: know_each_other(attic.node, desk.node))
        await attic.run("user_add", name="early", password=PASSWORD, write=["own"])
        await attic.run("smb_register", public_key=nt_hashes.public_key_of(holder_key))
        for name in ("teen", "guest", "parent"):
            await attic.run("user_add", name=name, password=PASSWORD, write=["own"])
        accounts = from_jsonable(SmbAccounts, await attic.run("smb_accounts")).accounts
        params = to_jsonable(SendParams(PUBLIC_KEY, tuple(sending.reseal(accounts, holder_key, PUBLIC_KEY))))
        with pytest.raises(NotFoundError, match="no longer serves"):
            await attic.run("smb_send", **params)
        await attic.run("user_set", name="teen", password="another password")
        await attic.run("user_remove", name="guest")
        await attic.run("user_add", name="guest", password="a stranger's password", write=["own"])
        await desk.run("smb_register", public_key=PUBLIC_KEY)
        assert await attic.run("smb_servers") == {"servers": [{"name": "desk", "public_key": PUBLIC_KEY}]}
        sent = await attic.run("smb_send", **params)
        assert sent == {"machine": "desk", "users": ["parent"], "missing": ["early", "guest", "teen"]}
        assert await until(lambda: hashes_of(desk)) == {"parent": HASH}
        assert not any(command.from_peer or command.from_page for command in COMMANDS)


@pytest.mark.slow
async def test_a_share_names_the_other_machines_that_serve_some_of_its_files(tmp_path):
    async def share(house, **folders):
        await until(lambda: attic.node.engine.version_vector() == desk.node.engine.version_vector())
        shares = [{"name": name, "first_folder": folder, "folder": folder} for name, folder in folders.items()]
        return (await house.run("smb_shares", shares=shares))["other_machines"]

    home = Home(tmp_path)
    async with household(home) as attic, household(home, "desk") as desk:
        await until(lambda: know_each_other(attic.node, desk.node))
        assert await share(attic, films="media/films") == {"films": []}
        found = await share(desk, above="media", below="media/films/old", beside="media/music")
        assert found == {"above": ["attic"], "below": ["attic"], "beside": []}
        await attic.run("smb_register", public_key=PUBLIC_KEY)
        assert await share(desk, beside="media/music") == {"beside": ["attic"]}
        with pytest.raises(UsageError, match="no valid folder"):
            await share(desk, films="media//films")
