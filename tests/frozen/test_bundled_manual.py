"""Both executables carry the whole manual, and the libraries that show it."""

import re
from dataclasses import replace

import pytest
from page.client import Client
from page.manual_crawl import crawl_manual


@pytest.mark.parametrize("form", ["executable", "one_file"])
def test_the_executable_shows_and_searches_the_manual(frozen, form, request):
    program = replace(frozen, executable=request.getfixturevalue(form))
    assert program.ok("manual", "guide/first-hour").startswith("The first hour\n")
    assert program.json("manual", "--search", "time-machine")["hits"]


@pytest.mark.release(reason="CI shows the manual with the executable's command line")
async def test_the_executables_page_has_every_link_and_picture(run_node):
    (port,) = re.findall(r"http://127\.0\.0\.1:(\d+)", run_node().cli.json("login-link")["link"])
    await crawl_manual(Client(int(port)))
