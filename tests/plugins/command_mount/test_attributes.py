"""The attributes of a file go into the facts of a row and come back, and a snapshot never shows laxer ones."""

import base64
import errno
import stat
from contextlib import closing
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from mounting.clients import fails_with
from names.name_tables import Tables, content

from ralnode.api import Facts
from ralnode.internal.posix_facts import facts_with
from ralnode.namespace.model.rows import DAY_MS, Content, Dot, Kind, Row, decode_facts, encode_facts
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.retention.mount_history import MountHistory
from ralnode_command_mount.messages import XATTR_BYTES_MAX, Attributes, Commit
from ralnode_command_mount.node import snapshots
from ralnode_command_mount.node.attributes import entry_of_row, other_facts
from ralnode_command_mount.node.renames import RenameFollower
from ralnode_command_mount.node.versions import VersionWriter

FILE = Attributes(stat.S_IFREG | 0o644, 10**18)
IDS = st.none() | st.integers(0, 2**32 - 2)


def row_of(facts, kind=Kind.FILE, size_bytes=0):
    return Row(Dot(b"w", 1), "name", content("c", size_bytes) if kind is Kind.FILE else Content(kind), facts, 5000)


@pytest.mark.slow
@given(
    st.sampled_from([stat.S_IFREG, stat.S_IFDIR, stat.S_IFIFO, stat.S_IFSOCK, stat.S_IFCHR, stat.S_IFBLK]),
    st.integers(0, 0o7777),
    st.sampled_from([0, 1, -1, 999_999, 10**6]) | st.integers(-(2**63), 2**63),
    IDS,
    IDS,
    st.integers(0, 2**32 - 1),
    st.dictionaries(st.binary(min_size=1, max_size=20), st.binary(max_size=100), max_size=3),
)
def test_attributes_come_back_as_they_were(file_type, mode, mtime_ns, uid, gid, device, xattrs):
    texts = {f"user.{name.decode('latin-1')}": base64.b64encode(value).decode() for name, value in xattrs.items()}
    attributes = Attributes(file_type | mode, mtime_ns, uid, gid, device, "", texts)
    row = row_of(facts_with(attributes, Facts()), Kind.FOLDER if attributes.is_folder else Kind.FILE)
    assert entry_of_row("name", row).attributes == attributes


def test_a_link_keeps_its_target():
    link = Attributes(stat.S_IFLNK | 0o777, 7, target="../elsewhere")
    assert entry_of_row("name", row_of(facts_with(link, Facts()), Kind.LINK)).attributes == link


def test_an_ordinary_file_has_the_facts_that_any_entrance_would_write():
    assert facts_with(FILE, Facts()) == encode_facts(Facts(10**12))


def test_a_change_of_attributes_keeps_what_other_entrances_have_stored():
    theirs = Facts(5, content_type="image/png", etag="abc", meta={"colour": "red", "posix uid": "7"})
    facts = decode_facts(facts_with(FILE, other_facts(row_of(encode_facts(theirs)))))
    assert (facts.content_type, facts.etag, dict(facts.meta)) == ("image/png", "abc", {"colour": "red"})


def test_a_row_without_a_time_shows_when_it_was_written():
    assert entry_of_row("name", row_of(b"")).attributes == Attributes(stat.S_IFREG | 0o644, 5_000_000_000)


@pytest.mark.parametrize("value", ["", "-1", "x", "²", "1.5", str(2**32), "9" * 1900])
def test_a_malformed_number_is_ignored(value):
    for name in ("uid", "gid", "type", "bits", "device", "ns"):
        row = row_of(encode_facts(Facts(10**12, meta={f"posix {name}": value})))
        assert entry_of_row("name", row).attributes == FILE


def test_a_special_file_that_has_got_content_elsewhere_is_a_regular_file():
    facts = facts_with(replace(FILE, mode=stat.S_IFIFO | 0o644), Facts())
    entry = entry_of_row("name", row_of(facts, size_bytes=3))
    assert (entry.attributes, entry.size_bytes) == (FILE, 3)


def test_attributes_that_do_not_fit_are_refused():
    with fails_with(errno.ENOSPC):
        facts_with(replace(FILE, xattrs={"user.a": "A" * 2048}), Facts())
    with fails_with(errno.ENAMETOOLONG):
        facts_with(Attributes(stat.S_IFLNK | 0o777, 1, target="a" * 2048), Facts())


def test_a_private_folder_stays_private_in_a_snapshot_whose_row_for_it_has_expired():
    tables = Tables(1)
    (node,), private = tables.nodes, Attributes(stat.S_IFDIR | 0o700, 1, uid=1000)
    node.put("home", Content(Kind.FOLDER), facts_with(private, Facts()))
    node.put("home/diary", content("diary"))
    then_ms = tables.now
    node.put("home", Content(Kind.FOLDER), facts_with(replace(private, mtime_ns=2), Facts()))
    tables.now += 40 * DAY_MS
    node.expire(tables.now)
    shown = snapshots._entries_at(ReadTransaction(node.table), "", then_ms, tables.now)["home"].attributes
    tables.close()
    assert (oct(shown.mode), shown.uid) == (oct(private.mode), 1000)


def test_a_commit_drops_and_reports_the_metadata_of_gateways_that_no_longer_fits():
    attributes = replace(FILE, xattrs={"user.note": base64.b64encode(bytes(900)).decode()})
    request = Commit(1, "file", attributes, size_bytes=100, base=content("old").root)
    writer = VersionWriter(request, MountHistory(), "attic", XATTR_BYTES_MAX, "key", lambda: True, RenameFollower())

    def commit(batch):
        writer.write("etag", None, content("new"), batch)
        return list(batch.touched.notes)

    with closing(Tables(2)) as pool:
        (node,) = pool.nodes
        node.put("file", content("old"), encode_facts(Facts(meta={"dav properties": "x" * 1500})))
        notes = node.change(commit)
        row = node.table.shown_at("file")
    assert notes == ["file lost its metadata from WebDAV or S3, which no longer fits"]
    assert row.content == content("new")
    assert entry_of_row("file", row).attributes.xattrs == attributes.xattrs
