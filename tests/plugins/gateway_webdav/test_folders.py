"""What file managers show, and change, besides the content of files."""

from dataclasses import replace
from xml.etree import ElementTree

import pytest
from stand_ins.webdav_drive import Drive

from ralnode.api import Facts
from ralnode_gateway_webdav import read_methods
from ralnode_gateway_webdav.properties import OTHERS

COUNT = 25


def asking(*names: str) -> str:
    return (
        f'<?xml version="1.0"?><propfind xmlns="DAV:"><prop>{"".join(f"<{name}/>" for name in names)}</prop></propfind>'
    )


def setting(what: str) -> str:
    return f'<propertyupdate xmlns="DAV:"><set><prop>{what}</prop></set></propertyupdate>'


async def test_a_large_folder_is_listed_in_pages(drive: Drive, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(read_methods, "PAGE", 10)
    for number in range(COUNT):
        await drive.node.tree.make_folder(f"a/{number}")
        await drive.ask("PUT", f"/a/{number}.txt", b"x")
    found = await drive.ask("PROPFIND", "/a", depth="1")
    expected = {f"/a/{number}{end}" for number in range(COUNT) for end in ("/", ".txt")}
    assert (found.status, found.hrefs[0], len(found.hrefs)) == (207, "/a/", 2 * COUNT + 1)
    assert set(found.hrefs[1:]) == expected


async def test_a_drive_is_listed_folder_by_folder(drive: Drive) -> None:
    for headers in ({}, {"depth": "infinity"}):
        answer = await drive.ask("PROPFIND", "/", **headers)
        assert (answer.status, b"propfind-finite-depth" in answer.body) == (403, True)
    assert (await drive.ask("PROPFIND", "/", depth="2")).status == 400


async def test_file_managers_see_how_much_room_is_left(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"12345")
    answer = await drive.ask("PROPFIND", "/", asking("quota-available-bytes", "quota-used-bytes"), depth="0")
    room = await drive.node.tree.room()
    assert answer.value("{DAV:}quota-available-bytes") == str(room.free_bytes)
    assert answer.value("{DAV:}quota-used-bytes") == "5"


@pytest.mark.parametrize(
    "what",
    [
        "<lastmodified>1500000000</lastmodified>",  # rclone
        "<getlastmodified>Fri, 14 Jul 2017 02:40:00 GMT</getlastmodified>",
        '<W:Win32LastModifiedTime xmlns:W="urn:schemas-microsoft-com:">Fri, 14 Jul 2017 02:40:00 GMT</W:Win32LastModifiedTime>',
    ],
)
async def test_dates_are_set_on_files_and_folders(drive: Drive, what: str) -> None:
    await drive.ask("PUT", "/file", b"x")
    await drive.ask("MKCOL", "/folder")
    for path in ("/file", "/folder"):
        assert b"200 OK" in (await drive.ask("PROPPATCH", path, setting(what))).body
        answer = await drive.ask("PROPFIND", path, depth="0")
        assert answer.value("{DAV:}getlastmodified") == "Fri, 14 Jul 2017 02:40:00 GMT"


async def test_either_all_properties_change_or_none(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"x", x_oc_mtime="1500000000")
    answer = await drive.ask("PROPPATCH", "/a", setting("<lastmodified>1</lastmodified><getetag>x</getetag>"))
    assert b"403 Forbidden" in answer.body
    assert b"424 Failed Dependency" in answer.body
    assert (await drive.node.tree.stat("a")).facts.mtime_ms == 1_500_000_000_000
    answer = await drive.ask("PROPPATCH", "/a", setting(f"<x:long xmlns:x='urn:x'>{'y' * 3000}</x:long>"))
    assert b"507 Insufficient Storage" in answer.body


async def test_what_programs_note_about_a_file_stays_when_it_is_replaced(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"x")
    await drive.ask("PROPPATCH", "/a", setting("<x:note xmlns:x='urn:x'>Grüße &amp; <x:b>mehr</x:b></x:note>"))
    await drive.ask("PUT", "/a", b"y")
    assert (await drive.ask("PROPFIND", "/a", depth="0")).value("{urn:x}note") == "Grüße & mehr"
    assert all(value.isascii() for value in (await drive.node.tree.stat("a")).facts.meta.values())  # headers of S3


@pytest.mark.parametrize("mtime_ms", [-(1 << 61), -1, 1 << 61])
async def test_no_date_makes_a_folder_unreadable(drive: Drive, mtime_ms: int) -> None:
    await drive.ask("PUT", "/a", b"x")
    await drive.node.tree.set_facts("a", Facts(mtime_ms))
    assert (await drive.ask("PROPFIND", "/", depth="1")).hrefs == ["/", "/a"]
    assert (await drive.ask("GET", "/a")).body == b"x"


@pytest.mark.parametrize(
    "body",
    [
        b"<propfind",
        b"<propfind xmlns='DAV:'/>",
        b"<other/>",
        b"\xff\xfe<",
        b"<!DOCTYPE a [<!ENTITY b 'c'>]><propfind xmlns='DAV:'><prop>&b;</prop></propfind>",
        b"<" + b"x" * 70_000,
    ],
)
async def test_bad_documents_are_refused(drive: Drive, body: bytes) -> None:
    for method in ("PROPFIND", "PROPPATCH", "LOCK"):
        assert (await drive.ask(method, "/", body, depth="0")).status in (400, 413)


async def test_a_folder_is_explained_to_people(drive: Drive) -> None:
    assert b"serves WebDAV" in (await drive.ask("GET", "/")).body


async def test_answers_are_xml_whatever_the_names(drive: Drive) -> None:
    name = "a&<b>\"'ü.txt"
    await drive.node.tree.make_folder(name)
    answer = await drive.ask("PROPFIND", "/", depth="1")
    found = ElementTree.fromstring(answer.body).findall(".//{DAV:}displayname")
    assert found[1].text == name


@pytest.mark.parametrize("name", ["dav-properties", OTHERS])
@pytest.mark.parametrize("value", ["no json", "[1]", "[" * 1500])
async def test_one_file_with_odd_facts_does_not_hide_its_folder(drive: Drive, name: str, value: str) -> None:
    await drive.ask("PUT", "/a", b"x", x_oc_mtime="999999999999")
    item = await drive.node.tree.stat("a")
    await drive.node.tree.set_facts("a", replace(item.facts, meta={name: value}))
    assert (await drive.ask("PROPFIND", "/", depth="1")).hrefs == ["/", "/a"]
