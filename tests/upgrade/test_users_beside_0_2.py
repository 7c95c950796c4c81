"""Users and link passwords beside version 0.2.0, which would ignore them. The commands run as people type them."""

import urllib.error
import urllib.request

import pytest
from releases.installed import V0_2, release
from waits import LIMIT_SECONDS, wait_for

pytestmark = pytest.mark.slow
PASSWORD = b"a long password\n"


def test_restrictions_wait_for_the_upgrade_and_stay_closed_after_a_downgrade(pool):
    old = release(V0_2)
    attic, cellar = pool.machine("attic").start(), pool.machine("cellar").start(old)
    attic.add("docs", {"a": b"a"})
    pool.settle(1)
    add_user = ("user", "add", "teen", "--write", "own", "--read", "docs", "--password-stdin")
    add_link = ("link", "add", "docs", "--password-stdin")
    for arguments in (add_user, add_link):
        refused = attic.attempt(*arguments, stdin=PASSWORD)
        assert (refused.returncode, b"needs a newer ralnode on cellar" in refused.stderr) == (77, True)
    assert attic.names() == ["docs"]

    cellar.stop()
    cellar.start()
    wait_for(lambda: attic.attempt(*add_user, stdin=PASSWORD).returncode == 0)
    wait_for(lambda: cellar.ask("user_list")["users"])
    assert b"teen  read   docs" in cellar.run("user", "list")
    assert cellar.json("user", "set", "teen", "--revoke", "own")["user"]["write"] == []
    urls = [
        cellar.run(*add_link, stdin=PASSWORD).decode().strip(),
        cellar.ask("link_add", path="docs", user="teen")["url"],
    ]

    cellar.stop()
    cellar.start(old)
    for url in urls:
        with pytest.raises(urllib.error.HTTPError, match="404") as refusal:
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=LIMIT_SECONDS)
        refusal.value.close()
    assert b"No files were deleted" in attic.run("user", "remove", "teen")
