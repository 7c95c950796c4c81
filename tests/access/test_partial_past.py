"""The page never passes off a partial past as whole: it names what is missing, and asks before a download or a restore."""

import html
import io
import re
import tarfile
import zipfile
from urllib.parse import quote, urlencode

import pytest
from page.forms import forms_to
from page.nodes import page_of

from ralnode.util.wall_clock import format_instant

pytestmark = pytest.mark.slow

APP = "home/teen/app"


async def last_change(house, path):
    """Return the time of the latest version at or below a path, as it follows an `@`."""
    return format_instant((await house.tree.history(path)).versions[0].born_unix_ms)


async def lose_versions(house, *paths):
    """Replace files, and erase the versions that they had. Return the time at which those were current."""
    then = await last_change(house, "home")
    for path in paths:
        await house.put(path, b"new")
        await house.tree.empty_trash(path)
    return then


def unzipped(answer):
    with zipfile.ZipFile(io.BytesIO(answer.body)) as archive:
        return {name: archive.read(name) for name in archive.namelist() if not name.endswith("/")}


@pytest.fixture
async def teen(house):
    """A user with a program's folder, beside the files of somebody else."""
    browser = await house.add_user("teen", write=["home/teen"])
    for path in (f"{APP}/data", f"{APP}/logs/<b>wal", f"{APP}/whole/kept", "home/teen2/secret"):
        await house.put(path, b"old " + path.encode())
    return browser


async def test_a_partial_past_names_its_missing_files_and_leads_to_whole_moments(house, teen):
    then = await lose_versions(house, f"{APP}/logs/<b>wal", "home/teen2/secret")
    page = (await teen.get(f"/files/{APP}?at={then}")).text
    assert "1 file of that time is no longer kept" in page and "<li>logs/&lt;b&gt;wal</li>" in page
    assert "As it was on" not in page
    nearest = html.unescape(re.search(r'nearest whole moment[^<]*<a [^>]*href="(.*?)"', page)[1])
    whole = (await teen.get(nearest)).text
    assert "As it was on" in whole and "not whole" not in whole
    assert html.escape(nearest) in (await teen.get(f"/files/{APP}?moments")).text

    only_missing = await teen.get(f"/files/{APP}/logs?at={then}")
    assert only_missing.status == 200 and "<li>&lt;b&gt;wal</li>" in only_missing.text

    for folder in ("", "/home", "/home/teen2"):
        for query in (f"at={then}", "moments"):
            answer = await teen.get(f"/files{folder}?{query}")
            assert answer.status == 404 and "secret" not in answer.text and "not whole" not in answer.text
    assert "home/teen2/secret" in (await (await page_of(house.node)).get(f"/files?at={then}")).text


async def test_a_partial_past_is_downloaded_only_with_a_tick(house, teen):
    then = await lose_versions(house, f"{APP}/logs/<b>wal")
    note = f"{APP}/logs/<b>wal: no longer kept\n".encode()
    rest = {"data": f"old {APP}/data".encode(), "whole/kept": f"old {APP}/whole/kept".encode()}
    folder = f"/content/{quote(f'{APP}@{then}')}"

    question = await teen.get(f"{folder}?zip")
    assert question.status == 409 and 'name="partial" value="yes" required' in question.text
    (fields,) = forms_to(folder, question)
    accepted = await teen.get(f"{folder}?{urlencode({**fields, 'partial': 'yes'})}")
    assert unzipped(accepted) == {f"app/{name}": data for name, data in {**rest, "NOT INCLUDED.txt": note}.items()}
    assert "(incomplete).zip" in accepted.headers["content-disposition"]

    refused = await teen.get(f"/api/v1{folder}")
    assert refused.status == 409 and "partial=yes" in refused.json["error"]
    with tarfile.open(fileobj=io.BytesIO((await teen.get(f"/api/v1{folder}?partial=yes")).body)) as archive:
        assert archive.extractfile("app/NOT INCLUDED.txt").read() == note

    assert unzipped(await teen.get(f"/zip/{APP}?at={then}&item=data&item=whole")) == rest
    for selection in (f"/zip/{APP}?at={then}&all=2", f"/zip/home/teen?at={then}&item=app"):
        assert (await teen.get(selection)).status == 409
        accepted = await teen.get(f"{selection}&partial=yes")
        assert rest["data"] in unzipped(accepted).values() and "(incomplete)" in accepted.headers["content-disposition"]


async def test_a_partial_past_is_restored_only_with_a_tick(house, teen):
    then = await lose_versions(house, f"{APP}/logs/<b>wal")
    await house.put(f"{APP}/data", b"new")
    (fields,) = forms_to("/actions/undelete", await teen.get(f"/files/{APP}?at={then}"))
    question = await teen.post("/actions/undelete", {**fields, "trash_later": "yes"})
    assert question.status == 409 and 'name="partial" value="yes" required' in question.text
    assert "<li>logs/&lt;b&gt;wal</li>" in question.text
    refused = await teen.send("/api/v1/actions/undelete", {"path": APP, "time": then}, Origin=teen.origin)
    assert (refused.status, refused.json["exit_code"]) == (409, 77)
    linked = await teen.get(f"/actions/undelete?{urlencode({'path': APP, 'time': then, 'partial': 'yes'})}")
    assert "partial" not in forms_to("/actions/undelete", linked)[0]
    assert (await teen.get(f"/content/{APP}/data")).body == b"new"

    (fields,) = forms_to("/actions/undelete", question)
    assert fields["trash_later"] == "yes"
    assert (await teen.post("/actions/undelete", {**fields, "partial": "yes"})).status == 303
    assert (await teen.get(f"/content/{APP}/data")).body == f"old {APP}/data".encode()


async def test_a_program_restores_a_partial_past_with_partial(house, teen):
    then = await lose_versions(house, f"{APP}/logs/<b>wal")
    await house.put(f"{APP}/data", b"new")
    request = {"path": APP, "time": then, "partial": True}
    assert (await teen.send("/api/v1/actions/undelete", request, Origin=teen.origin)).status == 200
    assert (await teen.get(f"/content/{APP}/data")).body == f"old {APP}/data".encode()


@pytest.mark.parametrize(("answer", "later_status"), [("trash_later", 404), ("partial", 200)])
async def test_a_restore_beside_later_files_asks_what_becomes_of_them(house, teen, answer, later_status):
    then = await last_change(house, APP)
    await house.put(f"{APP}/data", b"new")
    await house.put(f"{APP}/data-wal", b"later")
    (fields,) = forms_to("/actions/undelete", await teen.get(f"/files/{APP}?at={then}"))
    question = await teen.post("/actions/undelete", fields)
    assert question.status == 409 and "<li>data-wal</li>" in question.text and " required" not in question.text
    assert (await teen.get(f"/content/{APP}/data")).body == b"new"
    (fields,) = forms_to("/actions/undelete", question)
    assert (await teen.post("/actions/undelete", {**fields, answer: "yes"})).status == 303
    assert (await teen.get(f"/content/{APP}/data")).body == f"old {APP}/data".encode()
    assert (await teen.get(f"/content/{APP}/data-wal")).status == later_status
