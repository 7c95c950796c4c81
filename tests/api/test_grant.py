"""`Grant` makes every decision about access, so its rules are tested here without a node."""

import unicodedata

import pytest

from ralnode.api import NotFoundError, RefusedError, StorageFullError, UnavailableError
from ralnode.api.access import FULL_CONTROL, Grant, Right, User

TEEN = Grant(read=("media/films",), write=("home/one",))


@pytest.mark.parametrize(
    ("path", "allowed"),
    [
        ("home/one/a", {"sees", "may_read", "may_write_in", "may_write"}),
        ("home/one/a/b", {"sees", "may_read", "may_write_in", "may_write"}),
        ("home/one", {"sees", "may_read", "may_write_in"}),
        ("media/films/a", {"sees", "may_read"}),
        ("media/films", {"sees", "may_read"}),
        ("home", {"sees"}),
        ("", {"sees"}),
        ("home/one2", set()),
        ("home/one2/a", set()),
        ("home/on", set()),
        ("home/One/a", set()),
        ("hom", set()),
        ("other/home/one/a", set()),
    ],
)
def test_a_grant_opens_its_folders_and_nothing_beside_them(path, allowed):
    questions = ("sees", "may_read", "may_write_in", "may_write")
    assert {question for question in questions if getattr(TEEN, question)(path)} == allowed


@pytest.mark.parametrize("path", ["", "file", "home/one/a"])
def test_the_default_allows_nothing_and_an_admin_everything(path):
    for grant, expected in ((Grant(), False), (FULL_CONTROL, True)):
        answers = grant.may_read(path), grant.may_write_in(path), grant.may_write(path), *map(grant.has, Right)
        assert set(answers) == {expected}


def test_listings_lead_only_to_the_granted_folders():
    grant = Grant(read=("a/b/c", "a/b/c/d", "a/b2"), write=("z",))
    assert grant.folders == ("a/b/c", "a/b2", "z")
    assert grant.folders_below("a/b") == ("a/b/c",)
    assert [grant.visible_children(folder) for folder in ("", "a", "y")] == [("a", "z"), ("a/b", "a/b2"), ()]


@pytest.mark.parametrize(
    ("other", "is_covered"),
    [
        (Grant(), True),
        (TEEN, True),
        (Grant(read=("home/one", "media/films/old"), write=("home/one/phone",)), True),
        (Grant(write=("media/films",)), False),
        (Grant(read=("home",)), False),
        (Grant(read=("home/one2",)), False),
        (Grant(write=("home/one", "")), False),
        (Grant(rights=frozenset({Right.SHARE})), False),
    ],
)
def test_a_grant_covers_only_grants_that_allow_no_more(other, is_covered):
    assert TEEN.covers(other) is is_covered


def test_only_the_granted_folder_is_respelled():
    grant, decomposed = Grant(write=("Köln",)), unicodedata.normalize("NFD", "Köln")
    assert not grant.may_read(decomposed)
    assert grant.respell(f"{decomposed}/{decomposed}") == f"Köln/{decomposed}"
    assert grant.respell(f"{decomposed}2/a") == f"{decomposed}2/a"


@pytest.mark.parametrize("kind", [NotFoundError, StorageFullError, UnavailableError])
def test_an_error_names_other_files_and_machines_only_with_the_right_to_diagnostics(kind):
    error = kind("cellar lacks home/two/diary")
    assert FULL_CONTROL.redact(error) is error
    redacted = TEEN.redact(error)
    assert type(redacted) is kind and "cellar" not in str(redacted) and "diary" not in str(redacted)


def test_a_user_is_not_advised_to_run_a_command():
    error = RefusedError("a is there already. Nothing was changed. See: ralnode ls")
    assert str(TEEN.redact(error)) == "a is there already. Nothing was changed"


def test_a_sign_in_ends_with_the_account_the_password_or_a_right():
    user = User("1", "teen", TEEN, "hash")
    assert user.is_still_valid({"teen": User("1", "teen", FULL_CONTROL, "hash")})
    assert not user.is_still_valid({})
    assert not user.is_still_valid({"teen": User("1", "teen", TEEN, "other hash")})
    assert not user.is_still_valid({"teen": User("1", "teen", Grant(read=TEEN.folders), "hash")})
