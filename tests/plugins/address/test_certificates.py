"""The pool's certificates, their renewal, and the checks of what is stored."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509

from ralnode.api import UsageError
from ralnode_address import key_files
from ralnode_address.authority import make_authority, make_leaf, pem_of
from ralnode_address.key_files import AUTHORITY_FILE, LEAF_FILE, KeyFiles
from ralnode_address.record import AddressRecord, parse_name

NAME = "home.local"
NOW = datetime(2030, 1, 1, tzinfo=UTC)
DAY = timedelta(days=1)


@pytest.fixture
def record(tmp_path):
    root, intermediate = make_authority(NAME, NOW)
    KeyFiles(tmp_path).keep(intermediate)
    return AddressRecord(NAME, 9080, root)


def test_a_leaf_is_renewed_monthly_and_never_by_a_wrong_clock(tmp_path, record):
    keys = KeyFiles(tmp_path)

    def leaf_at(now):
        keys.refresh(record, now)
        return x509.load_pem_x509_certificate((tmp_path / LEAF_FILE).read_bytes())

    keys.refresh(record, None)
    assert keys.tls is None
    first, context = leaf_at(NOW), keys.tls
    assert (first.not_valid_before_utc, first.not_valid_after_utc) == (NOW - 2 * DAY, NOW + 395 * DAY)
    assert leaf_at(NOW + 29 * DAY) == leaf_at(None) == first
    assert leaf_at(NOW + 30 * DAY).not_valid_before_utc == NOW + 28 * DAY and keys.tls is not context
    assert leaf_at(NOW).not_valid_before_utc < NOW, "a leaf from the future is replaced"


def test_a_restarted_node_serves_its_old_leaf_while_the_renewal_fails(tmp_path, record, monkeypatch):
    def fail(*_):
        raise OSError("disk full")

    KeyFiles(tmp_path).refresh(record, NOW)
    monkeypatch.setattr(key_files, "atomic_write", fail)
    keys = KeyFiles(tmp_path)
    with pytest.raises(OSError, match="disk full"):
        keys.refresh(record, NOW + 40 * DAY)
    assert keys.tls


def test_a_damaged_leaf_is_replaced(tmp_path, record):
    KeyFiles(tmp_path).refresh(record, NOW)
    whole = (tmp_path / LEAF_FILE).read_bytes()
    for damaged in (whole[:100], whole[:-100], whole[: whole.rindex(b"-----BEGIN")]):
        (tmp_path / LEAF_FILE).write_bytes(damaged)
        KeyFiles(tmp_path).refresh(record, NOW)
        assert len(x509.load_pem_x509_certificates((tmp_path / LEAF_FILE).read_bytes())) == 2


def test_only_the_owners_choice_deletes_the_key(tmp_path, record):
    keys = KeyFiles(tmp_path)
    for other in (AddressRecord.parse({}), AddressRecord(NAME, 9080, make_authority(NAME, NOW)[0])):
        keys.refresh(record, NOW)
        keys.refresh(other, NOW)
        assert keys.tls is None and (tmp_path / AUTHORITY_FILE).exists()
    keys.refresh(AddressRecord.parse({"root": "off"}), NOW)
    assert not list(tmp_path.iterdir())


def test_a_stored_root_that_is_not_confined_to_the_name_is_never_offered():
    other, intermediate = make_authority("bank.test", NOW)
    for pem in (pem_of(other), pem_of(make_leaf(NAME, intermediate, NOW).certificate), b"nonsense"):
        found = AddressRecord.parse({"name": f"{NAME}:9080", "root": pem.decode()})
        assert found.root is None and "root certificate" in found.fault


@pytest.mark.parametrize("value", ["bank.test:80", "home.local", "home.local:99999", '"><b>.local:80', "a.local:80\n"])
def test_an_invalid_stored_name_is_reported_and_not_used(value):
    found = AddressRecord.parse({"name": value})
    assert not found.name and found.fault


@pytest.mark.parametrize("text", ["", "a.b", "a b", "-a", "a-", "1", "é", "a\n", "a" * 41, "localhost", "http://a"])
def test_a_bad_name_is_refused(text):
    with pytest.raises(UsageError, match="Nothing was changed"):
        parse_name(text)


def test_the_longest_name_gets_a_root_that_fits_a_setting():
    assert len(pem_of(make_authority(parse_name("A" * 40 + ".local"), NOW)[0])) < 2000
