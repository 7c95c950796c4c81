"""Links as rows: they are no keys, and one that was revoked stays so."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

from names.damaged_names import NOW, meet, peer, put, start

from ralnode.namespace.model.access_keys import keys_in
from ralnode.namespace.model.encodings import KEYS, LINKS
from ralnode.namespace.model.shared_links import SharedLink, add_link, find_through, links_in, remove_link
from ralnode.namespace.model.table import FILE

ASKED = SharedLink("ab" * 32, "pool", "album", NOW, NOW + 1000)


def test_a_link_is_not_where_any_release_looks_for_keys() -> None:
    with closing(peer("a")) as attic:
        put(attic, "album/1")
        attic.change(lambda batch: add_link(batch, ASKED), NOW)
        assert [link.id for link in links_in(attic.txn)] == [ASKED.id]
        assert not keys_in(attic.table) and not attic.txn.files_in(KEYS)
        assert [entry.path for entry in attic.txn.page("")] == ["album"]


def test_a_revoked_link_returns_neither_from_a_peer_that_was_away_nor_from_the_trash() -> None:
    with closing(peer("a")) as attic, closing(peer("b")) as away:
        put(attic, "album/1")
        attic.change(lambda batch: add_link(batch, ASKED), NOW)
        meet(attic, away)
        (row,) = away.txn.files_in(LINKS).values()
        attic.change(lambda batch: remove_link(batch, ASKED.id), NOW)
        meet(attic, away)
        assert not away.txn.files_in(LINKS)
        away.change(lambda batch: batch.bring_back([(row.path, row)]), NOW)
        meet(attic, away)
        assert attic.txn.files_in(LINKS) and not links_in(attic.txn) and not links_in(away.txn)


def test_a_link_that_two_tables_disagree_about_is_not_written_again(tmp_path: Path) -> None:
    with closing(peer("b")) as barn:
        with closing(start(tmp_path)) as attic:
            put(attic, "album/1")
            attic.change(lambda batch: add_link(batch, ASKED), NOW)
            meet(attic, barn)
        with closing(sqlite3.connect(tmp_path / FILE)) as db, db:  # damage, while 636bb0d had the file
            db.execute("INSERT INTO writers VALUES(NULL, randomblob(36), 'a', 0, 0)")
            db.execute("UPDATE rows SET facts = x'' WHERE parent = ?", (LINKS,))
        with closing(start(tmp_path)) as attic:
            meet(attic, barn)
            assert not links_in(attic.txn) and not links_in(barn.txn)


def test_what_another_machine_wrote_earlier_but_unseen_is_not_shared() -> None:
    with closing(peer("a")) as attic, closing(peer("b")) as away:
        put(away, "album/known", now=NOW - 3000)
        meet(attic, away)
        put(away, "album/private", "album/more/private", now=NOW - 2000)
        put(attic, "album/own", now=NOW - 1000)
        attic.change(lambda batch: add_link(batch, ASKED), NOW)
        meet(attic, away)
        (link,) = links_in(away.txn)
        names = ("known", "own", "private", "more", "more/private")
        assert [name for name in names if find_through(away.txn, link, name)] == ["known", "own"]
