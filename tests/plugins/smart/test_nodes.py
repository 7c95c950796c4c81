"""How root's report reaches the status, the page and notifications of real nodes."""

from dataclasses import replace

import pytest
from disks.smart_machine import PROGRAM, ata, nvme
from page.nodes import page_of
from pools.home_nodes import Home, faults_of
from pools.status_words import words_of
from waits import until

from ralnode.api import Health, LocalError
from ralnode_service_notify.incidents import Incidents
from ralnode_service_notify.model import NotifyOptions
from ralnode_smart import extension
from ralnode_smart.report import write_report

pytestmark = pytest.mark.slow
REMEDY = "sudo ralnode install"


@pytest.fixture
def home(machine, monkeypatch):
    """The node named `ralnode` in this home has the data folder of the machine's service."""
    monkeypatch.setenv(extension.REPORT_VARIABLE, str(machine.layout.smart_dir / "ralnode.json"))
    monkeypatch.setattr(extension, "POLL_SECONDS", 0.05)
    return Home(machine.layout.at("/var/lib"))


async def states(node, **params):
    return [disk["state"] for disk in (await node.api.command("smart.disks", params, "ralnode"))["disks"]]


async def test_another_machine_shows_the_warning_with_its_remedy_and_can_dismiss_it(machine, home):
    async with home.node("ralnode") as nas, home.node("attic") as attic:
        machine.read({**nvme(0xFF), "model_name": "<b>Example"}, 8)
        await until(
            lambda: "On ralnode, 1 disk may fail soon. See `ralnode doctor`. ralnode: sda" in words_of(attic.status())
        )
        status = attic.status()
        assert status.health is Health.AT_RISK and REMEDY in words_of(status)
        assert not faults_of(attic), "the report is about another data folder"

        client = await page_of(attic)
        for path in ("/files", "/machines", f"/machines/{nas.status().me}"):
            text = (await client.get(path)).text
            assert REMEDY in text and "&lt;b&gt;Example" in text and "<b>Example" not in text

        crowded = replace(status, sentence="Other problems fill the headline.")
        incidents = Incidents(NotifyOptions(), crowded, 0)
        incidents.observe(crowded, NotifyOptions().delay_seconds)
        message = incidents.due({}).message
        assert "1 disk may fail soon" in message.title and REMEDY in message.text
        reported = incidents.due({}).changes
        nodes = [replace(node, problems=[replace(each, count=2) for each in node.problems]) for node in status.nodes]
        for delays in (2, 3):
            incidents.observe(replace(status, nodes=nodes), delays * NotifyOptions().delay_seconds)
        assert "2 disks may fail soon" in incidents.due(reported).message.title

        assert await states(attic, dismiss=True) == ["dismissed"]
        await until(lambda: "may fail" not in words_of(attic.status()))


async def test_a_dismissal_lasts_until_the_disk_gets_worse(machine, home):
    machine.read(ata())
    machine.read(ata(reallocated=8))
    async with home.node("ralnode") as node:
        obstacle = machine.layout.state_dir("ralnode") / "smart-dismissed.txt"
        obstacle.mkdir()
        with pytest.raises(LocalError, match="Nothing was dismissed"):
            await states(node, dismiss=True)
        assert await states(node) == ["warning"]
        obstacle.rmdir()
        assert await states(node, dismiss=True) == ["dismissed"]
    home.code = ""
    async with home.node("ralnode") as node:
        machine.read(ata(reallocated=8))
        assert await states(node) == ["dismissed"]
        machine.read(ata(reallocated=9))
        assert await states(node) == ["warning"]
        (machine.layout.smart_dir / "ralnode.json").write_text("[")
        assert await states(node) == ["warning"]


async def test_a_disk_without_a_recent_reading_is_unknown_and_raises_no_alarm(machine, home):
    async with home.node("ralnode") as node:
        machine.read(PROGRAM, 4)
        assert await states(node) == ["unknown"] and not node.problems.current()
        assert "sda: unknown" in (await (await page_of(node)).get(f"/machines/{node.status().me}")).text
        disk = machine.read(ata())
        assert await states(node) == ["passed"]
        old = replace(disk, read_unix_ms=disk.read_unix_ms - 8 * 86_400_000)
        write_report(machine.layout.smart_dir / "ralnode.json", replace(machine.survey(), disks=(old,)))
        assert await states(node) == ["unknown"] and not node.problems.current()
