"""A link on another site, such as webmail, opens for somebody who has already given a password."""

import pytest

pytestmark = pytest.mark.release(reason="it starts a browser and nodes of its own; CI checks the cookies' attributes")

PASSWORD = "a long password"


def click_elsewhere(page, html):
    """Click the link or button in `html` on a site that is not the pool's."""
    page.route("http://mail.test/", lambda route: route.fulfill(content_type="text/html", body=html))
    page.goto("http://mail.test/")
    with page.expect_navigation():
        page.click("a, button")


def test_a_sign_in_and_a_links_password_hold_for_a_link_but_not_for_a_form(chromium, cluster):
    command, address = cluster.first.client.command, cluster.address
    command("user_add", {"name": "ann", "password": PASSWORD, "admin": True})
    shared = command("link_add", {"path": "letters.tar", "password": PASSWORD})["url"].partition("/s/")[2]
    with chromium.new_context() as context:
        page = context.new_page()
        page.goto(f"{address}/sign-in")
        page.fill("#name", "ann")
        page.fill("#password", PASSWORD)
        page.click("main button")
        page.wait_for_url("**/overview")
        for link in ("/machines", "/sign-in?next=/machines"):
            click_elsewhere(page, f'<a href="{address}{link}">Open</a>')
            assert page.url == f"{address}/machines"

        click_elsewhere(page, f'<form method="post" action="{address}/sign-out"><button>Go</button></form>')
        assert "Nothing was changed" in page.content()
        page.goto(f"{address}/machines")
        assert page.url == f"{address}/machines"

        context.add_cookies([{**each, "sameSite": "Strict"} for each in context.cookies()])  # as 0.4.0 set them
        page.goto(f"{address}/details")
        assert page.url == f"{address}/details"

        page.goto(f"{address}/s/{shared}")
        page.fill("[type=password]", PASSWORD)
        page.click("main button")
        page.wait_for_selector("text=letters.tar")
        click_elsewhere(page, f'<a href="{address}/s/{shared}">Open</a>')
        assert "letters.tar" in page.content()
