"""Office programs lock what they edit. litmus tries the usual cases (`test_litmus.py`); here is what it leaves out."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from stand_ins.webdav_drive import Answer, Drive

from ralnode_gateway_webdav import locks
from ralnode_gateway_webdav.call import State, StateList, read_if
from ralnode_gateway_webdav.documents import DavError
from ralnode_gateway_webdav.lock_tokens import Terms
from ralnode_gateway_webdav.locks import Locks

WISH = '<lockinfo xmlns="DAV:"><lockscope><{scope}/></lockscope><locktype><write/></locktype><owner>Ann &amp; Co</owner></lockinfo>'


async def lock(drive: Drive, path: str, scope: str = "exclusive", **headers: str) -> Answer:
    return await drive.ask("LOCK", path, WISH.format(scope=scope), **headers)


async def test_what_finder_does_to_save_a_file(drive: Drive) -> None:
    locked = await lock(drive, "/a.txt", timeout="Second-600")
    token = locked.headers["lock-token"]
    assert (locked.status, b"Second-600" in locked.body, b"Ann &amp; Co" in locked.body) == (201, True, True)
    assert (await drive.ask("GET", "/a.txt")).body == b""
    assert (await drive.ask("PUT", "/a.txt", b"x")).status == 423
    assert (await drive.ask("PUT", "/a.txt", b"x", user="eve", **{"if": f"({token})"})).status == 423
    assert (await drive.ask("PUT", "/a.txt", b"x", **{"if": f"({token})"})).status == 204
    assert (await drive.ask("UNLOCK", "/a.txt", user="eve", lock_token=token)).status == 403
    assert (await drive.ask("UNLOCK", "/a.txt", lock_token=token)).status == 204
    assert (await drive.ask("PUT", "/a.txt", b"y")).status == 204


async def test_a_folder_cannot_go_while_something_in_it_is_locked(drive: Drive) -> None:
    await drive.ask("MKCOL", "/a")
    token = (await lock(drive, "/a/b")).headers["lock-token"]
    for method in ("DELETE", "MOVE"):
        assert (await drive.ask(method, "/a", user="eve", destination="/c")).status == 423
    assert (await lock(drive, "/a", user="eve")).status == 423
    assert (await drive.ask("MOVE", "/a", destination="/c", **{"if": f"</a/b> ({token})"})).status == 201
    assert (await drive.ask("PUT", "/c/b", b"x", user="eve")).status == 204


async def test_a_locked_folder_takes_nothing_new(drive: Drive) -> None:
    await drive.ask("MKCOL", "/a")
    await drive.ask("PUT", "/a/old", b"x")
    await lock(drive, "/a", depth="0")
    assert (await drive.ask("PUT", "/a/new", b"x", user="eve")).status == 423
    assert (await drive.ask("DELETE", "/a/old", user="eve")).status == 423
    assert (await drive.ask("PUT", "/a/old", b"y", user="eve")).status == 204


async def test_a_name_that_cannot_be_is_not_locked(drive: Drive) -> None:
    assert (await lock(drive, f"/{'x' * 256}")).status == 400
    assert (await drive.ask("MKCOL", "/a", user="eve")).status == 201
    assert (await lock(drive, "/a", user="eve")).status == 200


async def test_a_condition_that_fails_is_reported_before_a_lock(drive: Drive) -> None:
    await lock(drive, "/a")
    assert (await drive.ask("PUT", "/a", b"x", user="eve", **{"if": '(["other"])'})).status == 412


def terms(path, user="ann"):
    return Terms(path, user, is_deep=True, is_exclusive=True)


def test_locks_end_by_themselves() -> None:
    now = [0.0]
    found = Locks(lambda: now[0])
    first = found.add(terms("a"), 60, "")
    with pytest.raises(DavError):
        found.add(terms("a", "eve"), 60, "")
    now[0] = 59
    found.hold(first, 60)
    now[0] = 118
    with pytest.raises(DavError):
        found.check("a/b", (), with_all=False)
    now[0] = 119
    found.check("a/b", (), with_all=False)
    found.add(terms("a", "eve"), 60, "")
    with pytest.raises(DavError):
        found.hold(first, 60)


def test_locks_do_not_fill_the_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(locks, "LOCKS_MAX", 2)
    now = [0.0]
    found = Locks(lambda: now[0])
    granted = [found.add(terms(path), 60, "") for path in ("a", "b")]
    with pytest.raises(DavError):
        found.add(terms("c"), 60, "")
    now[0] = 60
    granted.append(found.add(terms("c"), 60, ""))
    for each in granted:
        found.release(each.token)
    assert [found.was_released(each.token) for each in granted] == [False, True, True]


def test_conditions_are_read() -> None:
    header = '</a> (<urn:x> ["e"]) (Not <DAV:no-lock>) <http://h/b>(["f"])'
    assert read_if(header) == [
        StateList("/a", (State("urn:x", "", is_wanted=True), State("", "e", is_wanted=True))),
        StateList("/a", (State("DAV:no-lock", "", is_wanted=False),)),
        StateList("http://h/b", (State("", "f", is_wanted=True),)),
    ]


@pytest.mark.parametrize(
    "header", ["", "(", ")", "()", "(Not)", "(Not Not <a>)", "((<a>))", "</a>", "x", '["e"]', "(<a>"]
)
def test_bad_conditions_are_refused(header: str) -> None:
    with pytest.raises(DavError):
        read_if(header)


@given(st.text(alphabet='()<>[]"Not aW/ '))
def test_any_header_is_read_or_refused(header: str) -> None:
    try:
        assert all(each.states for each in read_if(header))
    except DavError as error:
        assert error.status == 400
