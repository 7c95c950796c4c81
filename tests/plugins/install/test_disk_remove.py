"""What `ralnode disk remove` erases, keeps and refuses, with real files but scripted nodes and systemd."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from page.status import node

from ralnode.api import Liveness, RefusedError, UnavailableError
from ralnode.identity.data_dir_record import FOLDER
from ralnode.identity.move_marker import KEY_FILE
from ralnode.internal.system import access, units
from ralnode.internal.system.data_folder_dropin import DROP_IN
from ralnode_install import disk_remove_steps, disks, node_units
from ralnode_install.disks import Disk
from ralnode_install.plan import carry_out

STOP, FORGET, RELOAD = "stop ralnode@red", "forget red", "reload"


class ScriptedNode:
    """The client of a node. Each question about the drain takes the next of `drain_states`."""

    def __init__(self, events, *nodes):
        self.events = events
        self.nodes = list(nodes)
        self.refusal = ""
        self.drain_states = ["copying", "copying", "drained"]

    def ask(self, _answer_type, command, params=None):
        if not self.nodes:
            raise UnavailableError("no node is running")
        if command == "nodes":
            return SimpleNamespace(nodes=self.nodes)
        if command == "status":
            return SimpleNamespace(plan_digest="1", plan_agreement=True)
        if command == "preview":
            refusal = "" if params.get("one_copy") else self.refusal
            return SimpleNamespace(refusal=refusal, one_copy_helps=True, warnings=[])
        assert command == "drain"
        state = self.drain_states.pop(0)
        self.events.append(state)
        return SimpleNamespace(node="nas-red", is_done=state == "drained", draining=state != "in use", waiting_bytes=1)

    def command(self, command, params):
        self.events.append(f"{command} {params['node']}")

    def advice_if_stopped(self):
        return "Start the service"


class TwoDisks:
    """A machine with a main node and the disk `red`. `events` lists what the nodes and systemd have done."""

    def __init__(self, layout):
        self.layout = layout
        self.events = []
        self.main = self._install("ralnode")
        self.red = self._install("red")
        peers = [node(f"nas-{name}", id=name, is_me=False, liveness=Liveness.DEAD) for name in ("red", "blue")]
        self.main_node = ScriptedNode(self.events, node("nas", id="main", is_me=True), *peers)
        self.red_node = ScriptedNode(self.events, node("nas-red", id="red", is_me=True))

    def _install(self, name):
        config = self.layout.config_dir / f"{name}.toml"
        write(config, f'[node]\nname = "nas-{name}"\ndata_dir = "{self.layout.at("/mnt") / name}"\n')
        disk = Disk.read(self.layout, config)
        for file in (*unit_files(disk), disk.folder / KEY_FILE):
            write(file)
        return disk

    def client_of(self, disk):
        return self.main_node if disk is self.main else self.red_node

    def files(self):
        return {each for each in self.layout.root.rglob("*") if each.is_file()}

    def remove(self, disk=None, *, one_copy=False, is_lost=False):
        plan = disk_remove_steps.plan_removing(disk or self.red, self.main, one_copy=one_copy, is_lost=is_lost)
        list(carry_out(plan.steps, dry_run=False))
        return " ".join(plan.notes)

    def assert_refused(self, words, events=(), **options):
        before = self.files()
        with pytest.raises((RefusedError, UnavailableError), match=words):
            self.remove(**options)
        assert self.files() == before
        assert self.events == list(events)


def write(file, text=""):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def unit_files(disk):
    return {
        disk.layout.smart_report(disk.config),
        disk.layout.drop_in_dir(disk.unit) / DROP_IN,
        disk.layout.at(f"/etc/systemd/system.control/{disk.unit}.service.d/50-MemoryMax.conf"),
        disk.layout.state_dir(disk.unit) / FOLDER / "record",
    }


@pytest.fixture
def machine(layout, monkeypatch):
    made = TwoDisks(layout)
    monkeypatch.setattr(Disk, "client", property(made.client_of))
    monkeypatch.setattr(node_units, "stop_for_good", lambda unit: made.events.append(f"stop {unit}"))
    monkeypatch.setattr(units, "reload_units", lambda: made.events.append(RELOAD))
    monkeypatch.setattr(disk_remove_steps, "POLL_SECONDS", 0)
    monkeypatch.setattr(disks, "_WAIT_SECONDS_MAX", -1)
    return made


def test_a_disk_is_drained_first_and_only_the_files_of_its_unit_are_erased(machine, layout):
    write(layout.drop_in_dir(machine.red.unit) / "override.conf")
    before = machine.files()
    said = machine.remove()
    assert f"sudo rm -r {machine.red.folder}" in said
    assert "stay readable until the disk is overwritten" in said
    assert machine.events == ["copying", "copying", "drained", STOP, FORGET, RELOAD]
    assert before - machine.files() == {machine.red.config, *unit_files(machine.red)}
    assert not layout.state_dir(machine.red.unit).exists()


@pytest.mark.parametrize("name", [KEY_FILE, "notes.txt"])
def test_a_state_folder_with_a_node_or_an_unknown_file_stays(machine, layout, name):
    state = layout.state_dir(machine.red.unit)
    write(state / name)
    machine.remove()
    assert (state / name).exists()
    assert (state / FOLDER).exists() == (name == KEY_FILE)


def test_a_lost_disk_is_forgotten_without_a_drain_and_only_its_grants_end(machine, layout):
    for disk in (machine.main, machine.red):
        write(layout.reader_grants(disk.config))
    machine.red_node.nodes.clear()
    machine.remove(is_lost=True)
    assert machine.events == [STOP, FORGET, RELOAD]
    assert set(layout.config_dir.iterdir()) == {layout.config, layout.reader_grants(layout.config)}


def test_an_interrupted_removal_keeps_the_configuration_and_can_be_repeated(machine, layout, monkeypatch):
    def interrupt(_folder):
        raise KeyboardInterrupt

    machine.red_node.nodes.clear()
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(disk_remove_steps, "is_occupied", interrupt)
        machine.remove(is_lost=True)
    assert machine.red.config in layout.instances
    machine.remove(is_lost=True)
    assert machine.files().isdisjoint({machine.red.config, *unit_files(machine.red)})


def test_no_node_is_forgotten_if_two_have_the_name_of_the_lost_disk(machine):
    machine.main_node.nodes.append(node("nas-red", id="namesake", is_me=False, liveness=Liveness.DEAD))
    machine.red_node.nodes.clear()
    assert "ralnode forget ID" in machine.remove(is_lost=True)
    assert machine.events == [STOP, RELOAD]


def test_a_node_that_is_still_online_is_not_forgotten(machine):
    machine.main_node.nodes[1] = node("nas-red", id="red", is_me=False)
    machine.red_node.nodes.clear()
    machine.assert_refused("has not noticed", events=[STOP], is_lost=True)


def test_a_disk_that_is_put_back_into_use_during_the_drain_stays(machine):
    machine.red_node.drain_states = ["copying", "in use"]
    machine.assert_refused("put back into use", events=["copying", "in use"])


def test_a_drain_that_leaves_one_copy_needs_the_flag(machine):
    machine.red_node.refusal = "Some files would have one copy."
    machine.assert_refused("say --one-copy")
    machine.remove(one_copy=True)
    assert not machine.red.config.exists()


def test_the_main_node_cannot_be_removed_and_must_run(machine):
    machine.assert_refused("this is the main node", disk=machine.main)
    machine.main_node.nodes.clear()
    machine.assert_refused("the main node must run.*Start the service")


def test_a_running_disk_is_not_given_up_and_a_stopped_one_is_not_taken_for_lost(machine):
    machine.assert_refused("leave --lost out", is_lost=True)
    machine.red_node.nodes.clear()
    machine.assert_refused("cannot be drained")


def test_a_disk_that_watches_folders_in_any_way_is_not_drained(machine, layout):
    red, folder = machine.red, layout.at("/srv")
    machine.assert_refused("watches folders", disk=replace(red, options=replace(red.options, sources_dir=folder)))
    access.write_acl_grants(red.config, {folder: []})
    machine.assert_refused("watches folders")
    access.forget_acl_grant(red.config, folder)
    write(layout.reader_grants(red.config))
    machine.assert_refused("watches folders")
