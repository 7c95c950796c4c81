"""Every route of the page, WebDAV and S3 against every kind of grant. A route that is not in these tables fails.

The tables are written by hand, apart from the product's own, so that widening a route needs two deliberate changes.
"""

import re

import pytest
from page.nodes import page_of
from pools.household import PASSWORD
from starlette.routing import Route

from ralnode.api.access import FULL_CONTROL
from ralnode_gateway_s3.app import App as S3App
from ralnode_ui_web.actions import ACTIONS
from ralnode_ui_web.route_rights import need_of_request

pytestmark = pytest.mark.slow

ADMINS = {"admin password", "sign-in link", "admin token", "admin user"}
VIEWERS = ADMINS | {"viewer password", "view token"}
USERS = {"writing user", "reading user"}
WRITERS = ADMINS | {"writing user"}
EVERYBODY = VIEWERS | USERS | {"nobody", "add token", "metrics token", "visitor of a link"}
"""All kinds but the gateway key, which the page refuses even on its public routes."""
PAGE = (
    (EVERYBODY, "GET", "/healthz /readyz /safez /static/{path} /sign-in /sign-in/link /s/{path}"),
    (EVERYBODY, "POST", "/sign-in /sign-in/link /s/unlock"),
    (VIEWERS | USERS, "GET", "/ /dashboard /files /files/{path} /content/{path} /small/{path} /zip /zip/{path}"),
    (VIEWERS | USERS, "GET", "/trash /trash/{path} /damaged /damaged/{path} /api/v1/me /api/v1/files"),
    (VIEWERS | USERS, "GET", "/api/v1/files/{path} /api/v1/content/{path} /api/v1/versions/{path} /api/v1/trash"),
    (VIEWERS | USERS, "GET", "/api/v1/trash/{path} /api/v1/damaged /api/v1/damaged/{path}"),
    (
        VIEWERS,
        "GET",
        "/overview /machines /machines/{node} /details /live /watched /settings/{path} /why/{path} /api/v1/status",
    ),
    (VIEWERS, "GET", "/api/v1/plan /api/v1/events /api/v1/usage /api/v1/why/{path}"),
    (VIEWERS | {"metrics token"}, "GET", "/metrics"),
    (WRITERS, "GET", "/pick /pick/{path} /progress"),
    (WRITERS, "POST", "/files /files/{path}"),
    (WRITERS | {"add token"}, "GET PUT", "/actions/upload /api/v1/upload"),
    (WRITERS | {"add token"}, "POST", "/actions/upload"),
    (ADMINS | USERS, "GET", "/account /account/keys /account/links"),
    (ADMINS | USERS, "POST", "/account/own-password /account/keys /account/keys/remove /account/links"),
    (ADMINS | USERS, "POST", "/account/links/remove"),
    (ADMINS, "GET", "/machines/add /actions/{action} /account/users /account/users/{name}"),
    (ADMINS, "POST", "/actions/{action} /api/v1/actions/{action} /account/password /account/tokens"),
    (ADMINS, "POST", "/account/tokens/remove /account/users /account/users/{name} /account/users/{name}/remove"),
    (EVERYBODY, "GET", "/sign-in/reset"),
    (EVERYBODY, "POST", "/sign-in/reset"),
    (ADMINS, "POST", "/account/users/{name}/reset"),
    (ADMINS, "POST", "/machines/{node}/accept-list"),
    (ADMINS, "GET", "/notifications /snapshots/browse"),
    (ADMINS, "GET POST", "/snapshots /snapshots/restore /snapshots/remove"),
    (ADMINS, "POST", "/notifications /notifications/test /notifications/remove"),
    (EVERYBODY, "GET", "/certificate /certificate.crt /manual /manual/{topic}"),
    (EVERYBODY, "POST", "/sign-out"),
)
PAGE_ACTIONS = dict.fromkeys(["remove", "undelete", "move"], WRITERS) | dict.fromkeys(
    ["empty", "set", "capacity", "drain", "undrain", "stop", "restart", "forget", "share", "scrub", "planner"], ADMINS
)

WEBDAV = {"GET": "read", "HEAD": "read", "PROPFIND": "read"} | dict.fromkeys(
    ["PUT", "PROPPATCH", "MKCOL", "COPY", "MOVE", "LOCK", "UNLOCK", "DELETE"], "write"
)
S3 = {
    "file": {
        "HEAD": "read", "GET": "read", "GET attributes": "read", "GET tagging": "read", "PUT": "write",
        "PUT copy": "write", "POST uploads": "write", "PUT tagging": "write", "DELETE tagging": "write", "DELETE": "write",
    },
    "upload": {"GET": "read", "PUT": "write", "PUT copy": "write", "POST": "write", "DELETE": "write"},
}  # fmt: skip
"""The operations on one file. test_no_traces.py sends every operation on the pool and on buckets."""


async def browsers(house):
    """Return a client of the page for each kind of grant."""
    clients = {
        "writing user": await house.add_user("teen", write=["home/teen"]),
        "reading user": await house.add_user("guest", read=["home/teen"]),
        "admin user": await house.add_user("parent", admin=True),
        "nobody": house.browser(),
        "gateway key": house.browser(await house.key("all", "write")),
        "visitor of a link": house.browser(),
    }
    link = await house.link("home/teen", password=PASSWORD)
    await clients["visitor of a link"].post("/s/unlock", {"link": link[3:], "password": PASSWORD})
    assert (await clients["visitor of a link"].get(link)).status == 200
    for role in ("admin", "viewer"):
        await house.run("page", action="password", role=role, password=f"{role} password")
    clients["sign-in link"] = await page_of(house.node)
    for role in ("admin", "viewer"):
        clients[f"{role} password"] = await house.sign_in("", f"{role} password")
    for scope in ("view", "add", "metrics", "admin"):
        clients[f"{scope} token"] = house.browser(await house.key(scope, scope))
    return clients


async def is_let_in(client, method, url):
    answer = await client.ask(
        method, url, b"" if method != "GET" else None, Origin=client.origin, Accept="application/json"
    )
    assert answer.status != 500, (method, url, answer.text)
    return answer.status != 403 and "www-authenticate" not in answer.headers


async def test_each_route_of_the_page_lets_in_exactly_the_grants_of_the_table(house, monkeypatch):
    monkeypatch.setattr("ralnode_ui_web.status_views.STREAMS_PER_VISITOR_MAX", 0)  # so that /live answers and ends
    table = {
        (method, path): kinds for kinds, methods, paths in PAGE for method in methods.split() for path in paths.split()
    }
    routes = house.node.pages[0].service._site.routes
    served = {(method, each.path_format) for each in routes for method in getattr(each, "methods", {"GET"}) - {"HEAD"}}
    assert served == table.keys()
    assert ACTIONS.keys() == PAGE_ACTIONS.keys()
    clients = await browsers(house)
    for (method, pattern), kinds in table.items():
        for action, expected in PAGE_ACTIONS.items() if "{action}" in pattern else [("", kinds)]:
            url = re.sub("{.*?}", "x", pattern.replace("{path}", "home/teen").replace("{action}", action))
            url += "?folder=home/teen&name=new" * url.endswith("upload")
            assert {kind for kind, each in clients.items() if await is_let_in(each, method, url)} == expected, (
                method,
                url,
            )


def test_a_route_that_the_products_table_lacks_is_closed_even_to_an_admin():
    scope = {"type": "http", "method": "GET", "path": "/tomorrow"}
    assert not need_of_request([Route("/tomorrow", lambda _: None)], scope).is_met_by(FULL_CONTROL)


async def gateway_credentials(house):
    """Return a name and password for each kind of grant, with its right on home/teen and its right on home/parent."""
    await browsers(house)
    own = {"folder": "home/teen"}
    return [
        ("teen", PASSWORD, "write", ""),
        ("guest", PASSWORD, "read", ""),
        ("parent", PASSWORD, "write", "write"),
        ("teen.phone", await house.key("phone", "write", user="teen", **own), "write", ""),
        ("guest.tv", await house.key("tv", "read", user="guest", **own), "read", ""),
        ("backup", await house.key("backup", "write", **own), "write", ""),
        ("reader", await house.key("reader", "read"), "read", "read"),
        ("writer", await house.key("writer", "write"), "write", "write"),
        ("admin", "admin password", "", ""),
        ("viewer", "viewer password", "", ""),
        ("script", await house.key("script", "admin"), "", ""),
        ("link", (await house.link("home/teen"))[3:], "", ""),
        ("teen", "a wrong password", "", ""),
    ]


async def test_each_method_of_webdav_lets_in_exactly_the_grants_of_the_table(house):
    credentials = await gateway_credentials(house)
    assert set((await house.webdav("", "", "OPTIONS", "/")).headers["allow"].split(", ")) == {"OPTIONS", *WEBDAV}
    for method, needed in WEBDAV.items():
        for name, password, *rights in credentials:
            for folder, right in zip(("home/teen", "home/parent"), rights, strict=True):
                await house.put(f"{folder}/a")
                answer = await house.webdav(
                    name, password, method, f"/{folder}/a", Depth="0", Destination=f"/{folder}/b"
                )
                assert answer.status != 500
                assert (answer.status not in (401, 403, 404)) == (right in (needed, "write")), (method, name, folder)


async def test_each_operation_of_s3_on_a_file_lets_in_exactly_the_keys_of_the_table(house):
    credentials, served = await gateway_credentials(house), S3App(house.node.api, None)._tables
    assert {about: each.keys() for about, each in S3.items()} == {
        about: each.keys() for about, each in served.items() if about not in ("pool", "bucket")
    }
    for about, operation, needed in ((about, *each) for about, table in S3.items() for each in table.items()):
        method, _, part = operation.partition(" ")
        query = "uploadId=1" + "&partNumber=1" * (method == "PUT") if about == "upload" else part.replace("copy", "")
        for name, secret, *rights in credentials:
            for folder, right in zip(("home/teen", "home/parent"), rights, strict=True):
                headers = {"x-amz-copy-source": f"/{folder}/b"} if part == "copy" else {}
                headers |= {"x-amz-object-attributes": "ETag"} if part == "attributes" else {}
                answer = await house.s3(name, secret, method, f"/{folder}/a?{query}", **headers)
                is_allowed = name in house.node.program_keys.all() and right in (needed, "write")
                assert (answer.status != 403) == is_allowed, (about, operation, name, folder, answer.text)
