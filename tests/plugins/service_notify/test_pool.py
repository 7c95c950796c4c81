"""Real processes that are killed and restarted, beside the previous release."""

import time
import urllib.parse
from http.client import HTTPConnection

import pytest
from pools.spawned_pool import Pool
from releases.installed import FORMAT_2, release
from waits import LIMIT_SECONDS, wait_for

pytestmark = pytest.mark.slow
DELAY_SECONDS = 6


@pytest.fixture
def pool():
    with Pool() as made:
        yield made


def machine(pool, name, **options):
    made = pool.machine(name, **options)
    made.config.write_text(f'{made.config.read_text()}[service.notify]\ndelay = "{DELAY_SECONDS}s"\nheartbeat = "1s"\n')
    return made


def warning(machine):
    return next(node["warning"] for node in machine.status()["nodes"] if node["is_me"])


def signs_in(machine, password):
    connection = HTTPConnection("127.0.0.1", machine.ports.page, timeout=LIMIT_SECONDS)
    headers = {"Origin": f"http://127.0.0.1:{machine.ports.page}", "Content-Type": "application/x-www-form-urlencoded"}
    connection.request("POST", "/sign-in", urllib.parse.urlencode({"password": password}), headers)
    status = connection.getresponse().status
    connection.close()
    assert status in (303, 401)
    return status == 303


@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
def test_the_death_of_the_machine_that_was_set_up_is_told_once_and_so_is_its_return(pool, inbox):
    attic, cellar, desk = (machine(pool, name).start() for name in ("attic", "cellar", "desk"))
    attic.add("film", b"frames" * 500_000)
    pool.settle(1)
    attic.run("notify", "add", f"http://{inbox.where}/SECRET")
    attic.run("notify", "add", "--heartbeat", f"http://{inbox.where}/beat/SECRET")
    assert [each["outcome"] for each in attic.json("notify", "test")["trials"]] == ["sent"] * 6
    inbox.status = 503
    inbox.got.clear()
    attic.kill()

    def failures(machine):
        return [bool(each["failure"]) for each in machine.client.command("notify_list")["targets"]]

    wait_for(lambda: failures(cellar) == failures(desk) == [True, True], explain=cellar.read_log)
    assert "status 503" in warning(desk) and b"status 503" in cellar.run("status")
    inbox.status = 200
    wait_for(lambda: inbox.titles() and not warning(cellar) and not warning(desk), explain=cellar.read_log)
    assert any(each.path == "/beat/SECRET" for each in inbox.got)
    pool.settle(1)
    for each in (cellar, desk):
        each.kill()
    for each in (cellar, desk):
        each.start()
    time.sleep(2.5 * DELAY_SECONDS)  # in which a repeated message would come
    assert inbox.titles().count("ralnode: attic is offline") == 1
    attic.start()
    wait_for(lambda: "ralnode: all is well again" in inbox.titles(), explain=lambda: f"{inbox.titles()}")
    time.sleep(DELAY_SECONDS)
    assert [title for title in inbox.titles() if "attic" in title or "well" in title] == [
        "ralnode: attic is offline",
        "ralnode: all is well again",
    ]
    assert not any("SECRET" in f"{each.read_log()}{each.status()}" for each in pool.members)


@pytest.mark.release(reason="it installs 636bb0d, whose recordings CI checks")
def test_the_previous_release_relays_targets_and_passwords_and_keeps_its_own_password(pool, inbox):
    old = pool.machine("cellar").start(release(FORMAT_2))
    old.run("password", stdin=b"the old password\n")
    old.stop()
    old.start()
    assert signs_in(old, "the old password")
    attic = machine(pool, "attic").start()
    attic.add("film", b"frames")
    pool.settle(1)
    assert not signs_in(attic, "the old password")
    old.stop()
    old.start(release(FORMAT_2))
    pool.settle(1)

    attic.run("notify", "add", f"http://{inbox.where}/SECRET")
    assert b"Not yet on cellar" in attic.run("password", stdin=b"the new password\n")
    outcomes = {each["machine"]: each["outcome"] for each in attic.json("notify", "test")["trials"]}
    assert outcomes == {"attic": "sent", "cellar": "skipped"}
    attic.add("later", b"frames")
    pool.settle(2)
    assert old.names() == ["film", "later"] and signs_in(old, "the old password")
    for arguments in (["ls"], ["log"], ["ls", ".ralnode settings/notify"], ["show", ".ralnode settings/web/admin"]):
        shown = old.attempt("--json", *arguments).stdout
        assert b"SECRET" not in shown and b"salt" not in shown

    attic.kill()
    desk = machine(pool, "desk").start()  # it hears of both from the old release alone
    wait_for(lambda: "ralnode: attic is offline" in inbox.titles(), explain=desk.read_log)
    assert signs_in(desk, "the new password")
    old.stop()
    old.start()
    assert signs_in(old, "the new password") and not signs_in(old, "the old password")
