"""A user learns nothing about other folders, and changes nothing in them.

The main test asks every route before and after another user has stored, changed, deleted and shared files. All answers
must be the same to the byte, so a leak is found whatever its form: a name, a size, a count, a date or a status.
"""

import re
import time
from urllib.parse import quote

import pytest
from pools.household import PASSWORD

from ralnode.dag import cid
from ralnode_gateway_s3.app import App as S3App
from ralnode_ui_web.route_rights import need_of_route
from ralnode_ui_web.text_format import version

pytestmark = pytest.mark.slow

DIARY = b"the other user's diary"
DIARY_CID = cid.to_text(cid.make(cid.RAW, DIARY))
FOREIGN = (
    "home/two", "home/two/diary.txt", "home/two/gone.txt", "home/two/diary.txt@now", "home/one2/diary.txt", "home/diary.txt",
    "home/one/../two/diary.txt", "./home/two", "home@now", "@now", "home/one@now/diary.txt", "private", "private/a.png",
    DIARY_CID, f"/ipfs/{DIARY_CID}", "home/Ko\u0308ln/diary.txt", ".ralnode users",
)  # fmt: skip
VISIBLE = (
    "",
    "home",
    "home/one",
    "home/one/a.txt",
    "home/one/diary.tx",
    "home/one@now",
    "home/gone",
    "home/gone/a",
    "photos",
)
QUOTA = b'<propfind xmlns="DAV:"><prop><quota-used-bytes/><quota-available-bytes/></prop></propfind>'


async def first_user(house):
    await house.put("photos/a.txt")
    browser = await house.add_user("one", write=["home/one", "home/gone"], read=["photos"])
    for name in ("a.txt", "deleted.txt"):
        await house.put(f"home/one/{name}", name.encode())
    await house.tree.remove("home/one/deleted.txt")
    await house.tree.remove("home/gone")
    await house.tree.set_policy("home", {"quota_bytes": 10**6})
    return browser


async def second_user(house):
    await house.add_user("two", write=["home/two"], read=["photos"])
    for folder in ("home/two", "home/one2", "home/one@now", "home/gone2", "home/Köln", "home"):
        await house.put(f"{folder}/diary.txt", b"an earlier version")
        await house.put(f"{folder}/diary.txt", DIARY)
    await house.put("private/a.png")
    await house.put("home/two/same.txt", b"deleted.txt")  # the content of a file in the first user's trash
    await house.put("home/two/gone.txt", b"gone")
    await house.tree.remove("home/two/gone.txt")
    await house.link("photos", user="two")
    await house.key("phone", "write", folder="home/two", user="two")


async def all_answers(house, browser, secret, later):
    answers, paths = {}, [quote(each) for each in (*VISIBLE, *FOREIGN)]
    for route in house.node.pages[0].service._site.routes:
        is_open = need_of_route("GET", route.path_format).is_met_by(house.node.users.named("one").grant)
        if is_open and not route.path.startswith(("/safez", "/s/", "/static")):
            for url in {re.sub("{.*?}", path, route.path_format) for path in paths}:
                answers[url] = await browser.get(url)
    for folder in ("", "/home", "/home/one", "/home/gone", "/home/two"):
        queries = ("q=txt", "order=size", "order=new", f"at={later}", f"q=txt&at={later}", "moments")
        for url in (*(f"/files{folder}?{query}" for query in queries), f"/zip{folder}?all=2", f"/zip{folder}?item=two"):
            answers[url] = await browser.get(url)
        for words in ("txt", "gone", "two"):
            answers["trash", folder, words] = await browser.get(f"/trash{folder}?q={words}")
    for path in paths:
        folder, _, name = path.rpartition("/")
        for url in (
            f"/actions/remove?path={path}", f"/pick/home/one?item=a.txt&do=copy&to={path}",
            f"/api/v1/upload?folder={folder}&name={name}&size=2000000", f"/api/v1/files/home?start={name}",
        ):  # fmt: skip
            answers[url] = await browser.get(url)
        for method, body in (("GET", None), ("PROPFIND", None), ("PROPFIND", QUOTA)):
            answers[method, path, body] = await house.webdav("one", PASSWORD, method, f"/{path}", body, Depth="1")
    answers["too large"] = await house.webdav("one", PASSWORD, "PUT", "/home/one/b", Content_Length="2000000")
    served = S3App(house.node.api, None)._tables
    for bucket, table in (("", served["pool"]), ("home", served["bucket"]), ("private", served["bucket"])):
        for operation in table:
            method, _, part = operation.replace("list-type", "list-type=2").partition(" ")
            lists = method == "GET" and part in ("", "list-type=2", "versions", "uploads")
            for more in ("", "&delimiter=%2F", "&prefix=one", "&prefix=one%2F", "&prefix=two%2F") if lists else ("",):
                target = f"/{bucket}?{(part + more).lstrip('&')}"
                answers[method, target] = await house.s3("one.phone", secret, method, target)
    return {request: (each.status, each.headers.get("location"), comparable(each)) for request, each in answers.items()}


def comparable(answer):
    if answer.body.startswith(b"PK"):  # a ZIP dates its folders by the time of the download
        return len(answer.body)
    return re.sub(rb'"until_unix_ms": \d+|<RequestId>\w+', b"", answer.body)  # they differ for every request


async def test_no_answer_to_a_user_changes_with_the_files_of_another(house, monkeypatch):
    monkeypatch.setattr("ralnode_ui_web.replies.wall_ms", lambda: 1)  # the upload form has the time
    browser, later = await first_user(house), quote(version("", int(time.time() + 500) * 1000)[1:])
    secret = await house.key("phone", "write", folder="home/one", user="one")
    before = await all_answers(house, browser, secret, later)
    await second_user(house)
    after = await all_answers(house, browser, secret, later)
    for request, answer in after.items():
        assert answer == before[request] and answer[0] != 500, request
    for url, text in (("/content/home", b"one/a.txt"), ("/files?q=txt", b"home/one/a.txt"), ("/trash", b"deleted.txt"), ("/content/home/one%40now", b"a.txt"),
                      (f"/files/home/one?at={later}", b"a.txt"), ("/files/home/one/a.txt", b"Earlier versions")):  # fmt: skip
        assert after[url][0] == 200 and text in after[url][2], url


async def test_a_user_changes_nothing_outside_the_folders_that_they_may_write_to(house):
    browser = await first_user(house)
    await second_user(house)
    link_id = (await house.run("link_list"))["links"][0]["id"]
    await house.node.trash.expire()  # or its periodic task may release the replaced versions during the requests
    before = dict(house.node.engine.version_vector())
    forms = [
        ("/account/keys/remove", {"name": "two.phone"}),
        ("/account/links/remove", {"link": link_id}),
        ("/actions/remove", {"path": "home/one"}),
        ("/actions/remove", {"source": "home", "typed": "home"}),
        ("/actions/remove", {"path": "home/one/a.txt", "now": "yes", "typed": "a.txt"}),
        *(("/account/links", {"path": path}) for path in (*FOREIGN, "home", "")),
    ]
    for path in (*FOREIGN, "", "home", "photos", "photos/a.txt", "photos@now"):
        folder, _, name = path.rpartition("/")
        forms += [
            ("/actions/remove", {"path": path}),
            ("/actions/undelete", {"path": path}),
            ("/actions/undelete", {"path": path, "time": "now", "trash_later": "yes"}),
            ("/actions/move", {"path": path, "new": "home/one/taken"}),
            ("/actions/move", {"path": "home/one/a.txt", "new": path}),
            ("/account/keys", {"name": "wide", "scope": "write", "folder": path}),
            (f"/files/{quote(path)}", {"do": "folder", "name": "new"}),
            *((f"/files/{quote(folder)}", {"do": do, "item": name, "to": "home/one"}) for do in ("delete", "move")),
            *(("/files/home/one", {"do": do, "item": "a.txt", "to": path}) for do in ("move", "copy")),
        ]
        upload = await browser.ask("PUT", f"/api/v1/upload?name=b&folder={quote(path)}", b"b", Origin=browser.origin)
        assert upload.status in (403, 404), path
    forms.append(("/files", {"do": "copy", "item": "home", "to": "home/one"}))
    for url, fields in forms:
        assert (await browser.post(url, {**fields, "confirmed": "yes"})).status in (400, 403, 404, 409), (url, fields)
    copies = await browser.ask("PUT", "/api/v1/upload?name=b&folder=home/one&copies=1", b"b", Origin=browser.origin)
    assert copies.status == 403
    assert house.node.engine.version_vector() == before


async def test_the_history_does_not_tell_where_an_admin_has_moved_a_file(house):
    browser = await first_user(house)
    await house.tree.rename("home/one/a.txt", "private/evidence.txt")
    answer = await browser.get("/api/v1/versions/home/one")
    assert "renamed" in answer.text and "evidence" not in answer.text


async def test_no_entrance_shows_a_password_hash_to_a_reader_of_the_whole_pool(house):
    browser, secret = await house.add_user("all", write=["/"]), await house.key("all", "write")
    user, viewer = house.node.users.named("all"), house.browser(await house.key("view", "view"))
    for path in (".ralnode%20users", f".ralnode%20users/{user.id}.password"):
        assert (await browser.get(f"/api/v1/files/{path}")).status == 404
        for route in ("api/v1/files", "content", "api/v1/versions"):
            assert b"salt" not in (await viewer.get(f"/{route}/{path}")).body
        for method in ("PROPFIND", "COPY", "DELETE"):
            assert (await house.webdav("all", secret, method, f"/{path}", Depth="0", Destination="/out")).status == 404
        assert (await house.s3("all", secret, "GET", f"/{path}/")).status >= 400


async def test_the_bucket_above_a_users_folder_shows_neither_its_existence_nor_its_date_tags_or_rules(house):
    await house.add_user("one", write=["home/one"])
    secret, owner = await house.key("k", "write", folder="home/one", user="one"), await house.key("all", "write")
    await house.tree.remove("home")

    async def answers():
        requests = (("GET", "/"), ("GET", "/home?tagging"), ("GET", "/home?cors"), ("PUT", "/home"))
        return [comparable(await house.s3("one.k", secret, *each)) for each in requests]

    before = await answers()
    await house.put("home/two/diary.txt")
    rule = "<CORSRule><AllowedOrigin>https://two.example</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>"
    for part, body in (
        ("tagging", "<Tagging><TagSet><Tag><Key>a</Key><Value>two</Value></Tag></TagSet></Tagging>"),
        ("cors", f"<CORSConfiguration>{rule}</CORSConfiguration>"),
    ):
        assert (await house.s3("all", owner, "PUT", f"/home?{part}", body.encode())).status in (200, 204)
        assert "two" in (await house.s3("all", owner, "GET", f"/home?{part}")).text
    assert await answers() == before and b"<Name>home</Name>" in before[0]
