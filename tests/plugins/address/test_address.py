"""The pool's name and HTTPS on whole nodes, with loopback as their LAN. tests/net/test_address.py has a real one."""

from __future__ import annotations

import asyncio
import secrets
from contextlib import AsyncExitStack
from ipaddress import ip_network
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest
from page.client import Client
from pools.home_nodes import Home, add, know_each_other
from pools.status_words import words_of
from waits import free_port, until

from ralnode.api import NotFoundError, PeerError, RefusedError
from ralnode.api.problems import DISK_FILLED, Problem
from ralnode.catch_up import gate
from ralnode.catch_up.gate import CatchUp
from ralnode.control.commands.registry import Origin, run
from ralnode.dag.cid import peer_id
from ralnode.serving import acceptor
from ralnode_address import campaign, election, keeper, peers, sightings
from ralnode_address.authority import make_authority
from ralnode_address.extension import keeper_of
from ralnode_address.key_files import AUTHORITY_FILE
from ralnode_address.messages import NO_KEY
from ralnode_address.networks import Networks

pytestmark = pytest.mark.slow

NAME = f"pool-{secrets.token_hex(4)}.local"
"""Parallel workers share the loopback interface, so each has its own name."""
LOOPBACK = Networks(ip_network("127.0.0.0/8"), {"lo": ("127.0.0.1",)})
PASSWORD = "correct horse battery"


@pytest.fixture
async def start(tmp_path, monkeypatch):
    """Return a function that starts a node whose page is at 127.0.0.NUMBER. All pages have the same port."""
    monkeypatch.setattr(keeper, "find_networks", lambda *_: LOOPBACK)
    monkeypatch.setattr(keeper, "POLL_SECONDS", 0.2)
    monkeypatch.setattr(campaign, "TICK_SECONDS", 0.1)
    monkeypatch.setattr(election, "PROBE_SECONDS", 0.3)
    config, port = tmp_path / "ralnode.toml", free_port()
    home = Home(tmp_path, config=config)
    async with AsyncExitStack() as stack:

        async def start_node(name, number=1, **flags):
            config.write_text(f'[ui.web]\nlisten_host = "127.0.0.{number}"\n[gateway.webdav]\nport = 0\ntls_port = 0\n')
            return await stack.enter_async_context(home.node(name, **{"node.page_port": str(port), **flags}))

        yield start_node


async def change(node, action, **params):
    return await run(node, "address_change", {"action": action, **params})


async def obstacles(node):
    return {each["name"]: each["obstacle"] for each in (await run(node, "address_show", {}))["machines"]}


def holders(*nodes):
    return [node for node in nodes if keeper_of(node).is_holder]


def events_of(node):
    return "\n".join(line.text for line in node.engine.events)


async def curl(url, *options):
    """Return curl's exit code and output. The pool's name leads to 127.0.0.1."""
    arguments = ("-sfL", "--noproxy", "*", "--connect-to", "::127.0.0.1:", *options, url)
    process = await asyncio.create_subprocess_exec("curl", *arguments, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    return process.returncode, output.decode()


async def test_people_are_shown_the_name_and_the_machines_own_address_keeps_working(start, tmp_path):
    node = await start("attic", **{"use.gateway": "webdav"})
    await run(node, "user_add", {"name": "ann", "password": PASSWORD, "admin": True})
    path, client = await add(node, tmp_path / "letter", 10), Client(node.settings.page_port)
    assert (await client.get("/sign-in", Host=NAME)).status == 421
    url = (await change(node, "set", name=NAME))["url"]
    assert url == node.status().pool_url == f"http://{NAME}:{client.port}/"
    assert (await client.get("/sign-in", Host=NAME)).status == (await client.get("/sign-in")).status == 200
    assert (await run(node, "link_add", {"path": path}))["url"].startswith(f"{url}s/")
    key = await run(node, "token", {"action": "add", "name": "phone", "scopes": ["read"]})
    await client.post("/sign-in", {"name": "ann", "password": PASSWORD})
    machine = f"10.1.2.3:{client.port}"
    form = {"path": path, "expires": "7d"}
    made = await client.post(
        "/account/links", form, Host=machine, Origin=f"http://{machine}", X_Forwarded_For="10.1.2.4"
    )
    assert f"{url}s/" in made.text
    fields = key["sign_in"][0]["fields"]
    assert NAME in fields["Address"] and NAME not in fields["This machine"] + key["page_url"]
    await until(lambda: holders(node))
    await change(node, "off")
    assert (await client.get("/sign-in", Host=NAME)).status == 421
    assert not node.status().pool_url and not holders(node)


async def test_one_port_serves_both_schemes_and_webdav_gets_the_certificate(start, tmp_path, monkeypatch):
    node = await start("attic", **{"use.gateway": "webdav"})
    await run(node, "user_add", {"name": "ann", "password": PASSWORD, "admin": True})
    plain = (await change(node, "set", name=NAME))["url"]
    assert (await Client(urlsplit(plain).port).get("/certificate.crt")).status == 404
    answer = await change(node, "enable_https")
    secure, root = answer["url"], tmp_path / "root.crt"
    assert secure == plain.replace("http:", "https:") and secure in (await curl(f"{plain}certificate"))[1]
    await curl(f"{plain}certificate.crt", "-o", root)
    assert root.read_text() == answer["root_pem"] == (await change(node, "enable_https"))["root_pem"]
    assert await curl(f"{secure}healthz", "--cacert", root) == await curl(f"{plain}healthz") == (0, "ok\n")
    assert (await curl(f"{secure}healthz"))[0] == 60
    for url in (plain, secure):
        form = ("-d", "name=ann", "--data-urlencode", f"password={PASSWORD}", "-H", f"Origin: {url[:-1]}")
        _, reply = await curl(f"{url}sign-in", "--cacert", root, "-i", *form)
        assert "set-cookie" in reply and ("; Secure" in reply) == (url == secure) and "strict-transport" not in reply

    webdav = node.gateways[0].service._server
    await until(lambda: webdav.listening().tls_port)
    key = await run(node, "token", {"action": "add", "name": "phone", "scopes": ["read"]})
    drive = key["sign_in"][0]["fields"]["With TLS"]
    listing = ("--cacert", root, "-X", "PROPFIND", "-H", "Depth: 0", "-u", f"ann:{PASSWORD}")
    assert "multistatus" in (await curl(drive, *listing))[1]
    assert (await curl(drive.replace("https:", "http:"), *listing))[0]

    with monkeypatch.context() as patch:
        patch.setattr(acceptor, "HANDSHAKE_SECONDS", 0.05)
        silent, writer = await asyncio.open_connection("127.0.0.1", urlsplit(plain).port)
        assert await silent.read() == b""
        writer.close()

    assert (await change(node, "disable_https"))["url"] == plain
    assert (await curl(f"{secure}healthz", "--cacert", root))[0] == 35
    await until(lambda: not webdav.listening().tls_port)


@pytest.mark.needs_plugin("backup")
async def test_the_key_goes_only_to_confirmed_machines_and_only_they_hold_the_name(start):
    from ralnode_backup.collector import _read_small_files  # noqa: PLC0415 - that plugin may be absent

    attic, cellar, guest = nodes = [await start(name, n) for n, name in enumerate(("attic", "cellar", "guest"), 1)]
    await until(lambda: know_each_other(*nodes) and all(len(each.engine.nodes()) == 3 for each in nodes))
    await change(attic, "set", name=NAME)
    for origin in (Origin.PEER, Origin.PAGE):
        with pytest.raises(RefusedError, match="not allowed"):
            await run(attic, "address_change", {"action": "enable_https"}, origin)
    with pytest.raises(NotFoundError, match="has the id"):
        await change(attic, "enable_https", node_ids=["cellar"])
    answer = await change(attic, "enable_https", node_ids=[peer_id(cellar.identity.id)])
    assert answer["key_recipients"] == ["attic", "cellar"]
    await until(lambda: obstacles(attic), equals={"attic": "", "cellar": "", "guest": NO_KEY})
    await until(lambda: holders(*nodes) in ([attic], [cellar]))
    with pytest.raises(RefusedError, match="lacks its key"):
        await change(guest, "enable_https")
    for pem in ("nonsense", make_authority(NAME, keeper.wall_time())[1].pem.decode()):
        with pytest.raises(RefusedError, match="does not belong"):
            await run(cellar, "address_key", {"pem": pem}, Origin.PEER)

    secret = (attic.data.path / AUTHORITY_FILE).read_bytes().splitlines()[2]
    files = (path for each in nodes for path in each.data.path.glob("*.pem"))
    assert [path for path in files if secret in path.read_bytes()] == [n.data.path / AUTHORITY_FILE for n in nodes[:2]]
    assert secret.decode() not in str((_read_small_files(attic.data.path), await attic.api.pool_settings("address")))
    await change(guest, "disable_https")
    await until(lambda: not any(list(each.data.path.glob("https-*")) for each in nodes))


async def test_a_wrong_clock_leaves_no_name_vacant_and_the_status_calls_the_holder_unfit(start, monkeypatch):
    attic, cellar = await start("attic"), await start("cellar", **{"node.page_port": "0"})
    await until(lambda: know_each_other(attic, cellar) and len(attic.engine.nodes()) == 2)
    await change(attic, "set", name=NAME)
    await until(lambda: holders(attic, cellar) == [attic] and "instead of" in keeper_of(cellar).candidacy().obstacle)
    with monkeypatch.context() as patch:
        patch.setattr(keeper, "ALARM_SECONDS", 0.5)
        patch.setattr(attic.engine, "clock_fault", lambda _now: "The clock is wrong.")
        await until(lambda: f"{NAME} is on attic, which is unfit: its clock" in words_of(cellar.status()))
        assert holders(attic)
        with pytest.raises(RefusedError, match="its clock is wrong"):
            await change(attic, "enable_https")
    await until(lambda: NAME not in words_of(cellar.status()))


async def test_a_holder_that_cannot_take_in_changes_yields_and_both_machines_log_the_reason(start, monkeypatch):
    monkeypatch.setattr(election, "PATIENCE_SECONDS", 0.5)
    nodes = [await start("attic"), await start("cellar", 2)]
    await until(lambda: know_each_other(*nodes) and len(nodes[0].engine.nodes()) == 2)
    await change(nodes[0], "set", name=NAME)
    await until(lambda: sorted(len(keeper_of(each).candidacy().heard_holders) for each in nodes) == [0, 1])
    full, fit = sorted(nodes, key=lambda each: not holders(each))
    full.problems.sources.append(lambda: [Problem(DISK_FILLED)])
    await until(lambda: holders(*nodes) == [fit])
    assert f"because {fit.engine.me.name} serves what this machine does not: the latest changes" in events_of(full)
    assert f"now leads to this machine, because {full.engine.me.name} no longer answers" in events_of(fit)
    await until(lambda: keeper_of(full).candidacy().heard_holders, equals=(fit.identity.id.hex(),))
    lines = {each["name"]: each for each in (await run(fit, "address_show", {}))["machines"]}
    assert "cannot take in changes (disk full)" in str(lines[full.engine.me.name]["shortcomings"])


async def test_a_machine_has_its_peers_changes_before_it_claims_the_name(start, monkeypatch):
    node, pulls, is_reachable = await start("attic"), [], False

    async def pull(peer):
        pulls.append(peer)
        if not is_reachable:
            raise PeerError("its list of files is being checked")

    engine = SimpleNamespace(live_others=lambda: [b"peer"], peer=bytes)
    with_a_peer = CatchUp(SimpleNamespace(engine=engine, sync=SimpleNamespace(pull=pull)), node.catch_up.contact)
    monkeypatch.setattr(peers, "_CATCH_UP_SECONDS", 600)
    monkeypatch.setattr(gate, "RETRY_SECONDS", 0.01)
    monkeypatch.setattr(node.catch_up, "pull_from_live_peers", with_a_peer.pull_from_live_peers)
    await node.api.change_pool_settings("address", {"name": f"{NAME}:{node.settings.page_port}"})
    await until(lambda: len(pulls) > 3 or holders(node))
    assert not holders(node)
    is_reachable = True
    await until(lambda: holders(node))


async def test_changes_that_would_break_the_address_are_refused(start, monkeypatch):
    node = await start("attic")
    with pytest.raises(RefusedError, match="needs a name"):
        await change(node, "enable_https")
    with pytest.raises(RefusedError, match="one of your machines"):
        await change(node, "set", name="Attic")
    with monkeypatch.context() as patch:
        patch.setattr(keeper, "find_networks", lambda *_: Networks())
        with pytest.raises(RefusedError, match="not open to a LAN"):
            await change(node, "set", name=NAME)
    assert await node.api.pool_settings("address") == {}
    await change(node, "set", name=NAME)
    await change(node, "enable_https")
    for action in ("set", "off"):
        with pytest.raises(RefusedError, match="https disable"):
            await change(node, action, name="other")


def test_only_an_address_that_keeps_answering_without_a_members_claim_is_a_conflict():
    heard = sightings.Sightings()
    for now in (0, 6, 12):
        assert not heard.lasting_stranger(now)
        heard.note_address("10.0.0.1", now)
        heard.note_member_addresses(["10.0.0.1"], now)
        heard.note_claim(b"attic", sightings.Claim(now))
        heard.note_address("10.0.0.9", now)
        assert (list(heard.claims(now)), heard.stranger(now)) == ([b"attic"], "10.0.0.9")
    assert (list(heard.claims(21)), heard.stranger(21), heard.lasting_stranger(21)) == ([], "", "10.0.0.9")
    assert not heard.lasting_stranger(33)


async def test_a_machine_that_may_lack_changes_leaves_the_name_alone_for_a_while(start, monkeypatch):
    attic = await start("attic")
    await run(attic, "user_add", {"name": "ann", "password": PASSWORD, "admin": True})
    monkeypatch.setattr(attic.catch_up, "seconds_in_doubt", lambda: doubt_seconds)
    monkeypatch.setattr(keeper, "ALARM_SECONDS", 0.0)
    doubt_seconds = None
    await change(attic, "set", name=NAME)
    await until(lambda: holders(attic))

    doubt_seconds = keeper.DOUBT_SECONDS_MAX - 1
    assert not holders(attic)
    assert "leaves the name alone for up to 5 minutes" in (await obstacles(attic))["attic"]
    await until(lambda: "leaves the name alone" in words_of(attic.status()))
    doubt_seconds = keeper.DOUBT_SECONDS_MAX
    await until(lambda: holders(attic))
