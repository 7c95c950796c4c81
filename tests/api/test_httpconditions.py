"""Whether a request goes on, by `If-Match` and its kin."""

from __future__ import annotations

import time

import pytest

from ralnode.api import ANY, Condition
from ralnode.api.httpconditions import condition_of, status_of
from ralnode_gateway_s3.objects import _seconds
from ralnode_gateway_webdav.properties import read_time

NOW = 1_500_000_000.9
SAME, BEFORE = "Fri, 14 Jul 2017 02:40:00 GMT", "Fri, 14 Jul 2017 02:39:59 GMT"


@pytest.mark.parametrize(
    ("headers", "read", "write"),
    [
        ({}, 200, 200),
        ({"if-match": '"e"'}, 200, 200), ({"if-match": "e"}, 200, 200), ({"if-match": '"x", "e"'}, 200, 200),
        ({"if-match": "*"}, 200, 200), ({"if-match": '"x"'}, 412, 412),
        ({"if-none-match": '"e"'}, 304, 412), ({"if-none-match": 'W/"e"'}, 304, 412), ({"if-none-match": "*"}, 304, 412),
        ({"if-none-match": '"x"'}, 200, 200),
        ({"if-modified-since": SAME}, 304, 200), ({"if-modified-since": BEFORE}, 200, 200),
        ({"if-unmodified-since": SAME}, 200, 200), ({"if-unmodified-since": BEFORE}, 412, 412),
        ({"if-match": '"e"', "if-unmodified-since": BEFORE}, 200, 200),
        ({"if-none-match": '"x"', "if-modified-since": SAME}, 200, 200),
        ({"if-modified-since": "yesterday", "if-unmodified-since": "Fri, 99 Jul"}, 200, 200),
    ],
)  # fmt: skip
def test_conditions_are_taken_as_the_rfc_says(headers: dict[str, str], read: int, write: int) -> None:
    assert status_of(headers, '"e"', NOW) == read
    assert status_of(headers, '"e"', NOW, is_read=False) == write


def test_where_nothing_is_only_if_match_fails() -> None:
    assert status_of({"if-match": "*"}, None, is_read=False) == 412
    assert status_of({"if-match": '"e"'}, None, is_read=False) == 412
    assert status_of({"if-none-match": "*"}, None, is_read=False) == 200


def test_what_must_hold_at_the_moment_of_a_change_is_for_the_tree() -> None:
    assert condition_of({"if-none-match": "*"}) == Condition(is_absent=True)
    assert condition_of({"if-match": '"a", b'}) == Condition(etags=frozenset({"a", "b"}))
    assert condition_of({"if-match": "*"}) == Condition(etags=frozenset({"*"}))
    assert condition_of({"if-none-match": '"a"'}) == ANY


@pytest.fixture
def west_of_greenwich():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "EST5")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("west_of_greenwich")
@pytest.mark.parametrize("date", [
    SAME, "Friday, 14-Jul-17 02:40:00 GMT", "Fri Jul 14 02:40:00 2017", "Fri, 14 Jul 2017 02:40:00 -0000",
    "Fri, 14 Jul 2017 04:40:00 +0200",
])  # fmt: skip
class TestEveryFormOfADate:
    def test_a_condition_ignores_the_local_zone(self, date):
        assert status_of({"if-modified-since": date}, "e", NOW) == 304
        assert status_of({"if-modified-since": date}, "e", NOW + 1) == 200

    def test_a_property_of_webdav_ignores_the_local_zone(self, date):
        assert read_time(date) == int(NOW) * 1000

    def test_a_conditional_delete_of_s3_ignores_the_local_zone(self, date):
        assert _seconds(date) == _seconds("2017-07-14T02:40:00") == int(NOW)
