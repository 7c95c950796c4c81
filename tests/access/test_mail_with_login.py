"""A mail target that is added on the page signs in to its server, and only over TLS that the machine trusts."""

import html

import pytest
from samples.certificates import make_certificate
from stand_ins.inboxes import Inbox, Smtp

pytestmark = pytest.mark.slow

USER = "me+pool@example.org"
PASSWORD = " p@ss:/?#%41&=+\"'\\<w> "
FORM = {"kind": "mail", "to": "ann@example.org", "user": USER}
SCHEMES = ["smtp", "smtps"]


@pytest.fixture
def certificate(tmp_path, monkeypatch):
    made = make_certificate(tmp_path / "trusted")
    monkeypatch.setenv("SSL_CERT_FILE", str(made[0]))
    return made


async def add_and_test(house, scheme, server, password=PASSWORD):
    """Add a target on the page, press "Send a test", and return the text of the page that follows."""
    parent = await house.add_user("parent", admin=True)
    added = await parent.post("/notifications", FORM | {"scheme": scheme, "server": server, "password": password})
    assert added.status == 303, added.text
    (target,) = (await house.run("notify_list"))["targets"]
    answer = await parent.post("/notifications/test", {"id": target["id"]})
    if answer.status == 303:
        answer = await parent.get(answer.headers["location"])
    text = html.unescape(answer.text)
    assert password not in text
    return text


@pytest.mark.parametrize(("scheme", "mechanism"), [("smtp", "PLAIN"), ("smtp", "LOGIN"), ("smtps", "PLAIN")])
async def test_a_mail_arrives_with_the_password_as_it_was_typed(house, certificate, scheme, mechanism):
    with Inbox(Smtp, certificate, starttls=scheme == "smtp") as inbox:
        inbox.mechanism = mechanism
        assert "Sent a test to" in await add_and_test(house, scheme, inbox.where)
    (mail,) = inbox.got
    assert (mail.login, mail.is_encrypted, mail.recipients) == ((USER, PASSWORD), True, ["ann@example.org"])
    assert inbox.logins == [(USER, PASSWORD, True)]


@pytest.mark.parametrize("scheme", SCHEMES)
async def test_a_wrong_password_is_named(house, certificate, scheme):
    with Inbox(Smtp, certificate, starttls=scheme == "smtp") as inbox:
        assert "the server refused the user or password" in await add_and_test(house, scheme, inbox.where, "wrong")
    assert inbox.got == []


@pytest.mark.parametrize("scheme", SCHEMES)
async def test_a_server_with_an_untrusted_certificate_gets_no_password(house, certificate, tmp_path, scheme):
    with Inbox(Smtp, make_certificate(tmp_path / "unknown"), starttls=scheme == "smtp") as inbox:
        assert "its certificate is not trusted" in await add_and_test(house, scheme, inbox.where)
    assert inbox.logins == inbox.got == []


@pytest.mark.parametrize(("scheme", "reason"), [("smtp", "offers no STARTTLS"), ("smtps", "does not speak TLS")])
async def test_a_server_without_tls_gets_no_password(house, scheme, reason):
    with Inbox(Smtp) as inbox:
        assert reason in await add_and_test(house, scheme, inbox.where)
    assert inbox.logins == inbox.got == []


@pytest.mark.parametrize(
    ("scheme", "password", "reason"),
    [("smtp+plain", "secret", "choose STARTTLS"), ("smtp", "Grüße", "only ASCII letters")],
)
async def test_a_password_that_cannot_be_sent_is_refused_in_the_words_of_the_form(house, scheme, password, reason):
    parent = await house.add_user("parent", admin=True)
    refused = await parent.post(
        "/notifications", FORM | {"scheme": scheme, "server": "127.0.0.1", "password": password}
    )
    assert refused.status == 400 and reason in refused.text and "URL cannot" not in refused.text
    assert not (await house.run("notify_list"))["targets"]
