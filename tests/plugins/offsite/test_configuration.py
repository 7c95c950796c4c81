"""The record in a snapshot is read strictly, and what it lists for the owner is safe to paste."""

import json
import shlex

import pytest

from ralnode.api import LocalError
from ralnode.internal.jobs import LEASE, OFFSITE, SMB_USERS, WATCH, Job
from ralnode_offsite.configuration import (
    HOUSEHOLD_NAME,
    RECORD_NAMES,
    Configuration,
    Household,
    LocalSetup,
    SavedLink,
    SavedMachine,
    read_configuration,
)
from ralnode_offsite.folder_settings import SCRIPT_NAME, parse_script, set_command
from ralnode_offsite.remaining import remaining_steps
from ralnode_offsite.variables import SetupFiles

FILES = SetupFiles.beside(None)
ODD_PATHS = ["-top", "--", "a/it's $(touch run) ; x", "#a", "a\u2028b", 'a\\"b', " "]


@pytest.mark.parametrize("path", ODD_PATHS)
@pytest.mark.parametrize(
    "values",
    [{"copies": 3, "priority": -3, "keep_seconds": 9, "quota_bytes": 7, "sync": 1}, {"keep_seconds": 0, "sync": 0}],
)
def test_every_setting_of_any_path_is_parsed_as_it_was_written(path, values):
    assert parse_script(f"# A comment.\n{set_command(path, values)}\n") == {path: values}


@pytest.mark.parametrize(
    ("name", "content"),
    [
        (SCRIPT_NAME, b"touch run\n"),
        (SCRIPT_NAME, b"ralnode set --copies=1 -- a;true\n"),
        (SCRIPT_NAME, b"ralnode set --copies=0 -- a\n"),
        (SCRIPT_NAME, b"ralnode set --create -- a\n"),
        (SCRIPT_NAME, b"ralnode set --sync -- 'a\n"),
        (SCRIPT_NAME, b"ralnode set --sync -- ''\n"),
        (SCRIPT_NAME, b"\xff"),
        (HOUSEHOLD_NAME, b""),
        (HOUSEHOLD_NAME, b"[]"),
        (HOUSEHOLD_NAME, b'{"format": 1}'),
        (HOUSEHOLD_NAME, b'{"format": 2, "users": [], "keys": [], "targets": []}'),
        (HOUSEHOLD_NAME, b'{"format": 1, "users": [], "keys": [{"name": "k", "scope": "read"}], "targets": []}'),
    ],
)
def test_a_damaged_or_newer_record_is_refused(name, content):
    with pytest.raises(LocalError, match=r"cannot be read.*Nothing was changed"):
        read_configuration(["/tmp/pool", f"/tmp/{name}"], lambda _: content)


def test_a_file_that_came_through_the_mount_is_not_the_record():
    household = json.dumps({"format": 1, "users": [], "keys": [], "targets": []}).encode()
    dump = {SCRIPT_NAME: b"ralnode set --keep=0 -- a\n", HOUSEHOLD_NAME: household}.__getitem__
    assert read_configuration(["/tmp/pool"], dump) == Configuration()
    assert read_configuration(["/tmp/pool", f"/tmp/{SCRIPT_NAME}"], dump) == Configuration({"a": {"keep_seconds": 0}})
    assert read_configuration(["/tmp/pool", *(f"/tmp/{name}" for name in RECORD_NAMES)], dump).household


@pytest.mark.parametrize("path", ODD_PATHS)
def test_only_unexpired_links_are_listed_and_their_paths_stay_one_word(path):
    links = (SavedLink("expired", 1, "", False), SavedLink(path, 10**14, "", True))
    (step,) = remaining_steps(Configuration(household=Household((), (), (), links=links)), FILES)
    words = shlex.split(step.partition(": ")[2].removeprefix("sudo "))
    assert "--password" in words
    assert words[-2:] == ["--", path] if path.startswith("-") else words[3] == path


def test_the_steps_name_mounts_silent_machines_and_the_planner():
    mounts = {"films.service": "/mnt/films", "ralnode-smb-pool-users.service": "/run/smb"}
    machines = (SavedMachine("nas", setup=LocalSetup(mounts=mounts)), SavedMachine("attic"))
    saved = Household((), (), (), machines=machines, address="home.local", has_https=True, planner="mirror")
    expected = ["/mnt/films", "On attic, check", "address set home", "https enable", "plan use mirror"]
    assert all(
        map(str.__contains__, steps := remaining_steps(Configuration(household=saved), FILES), expected, strict=False)
    )
    assert len(steps) == len(expected)


def test_the_steps_name_a_machines_zone_and_recorded_jobs_and_resume_the_copy_once():
    jobs = (
        Job(LEASE, "ralnode", ("--ip=192.168.1.250",)),
        Job(OFFSITE),
        Job(SMB_USERS),
        Job(WATCH, "/home/owner/Pictures", ("--to=Pictures",)),
    )
    nas = SavedMachine("nas", zone="home", makes_offsite_copy=True, serves_smb=True, setup=LocalSetup(), jobs=jobs)
    steps = remaining_steps(Configuration(household=Household((), (), (), machines=(nas,))), FILES)
    endings = [
        'On nas, set zone = "home" in ralnode.toml.',
        "ralnode address set ralnode --ip=192.168.1.250",
        "ralnode smb enable",
        "ralnode watch add /home/owner/Pictures --to=Pictures",
        "systemctl enable --now ralnode-offsite.timer",
    ]
    for step, ending in zip(steps, endings, strict=True):
        assert step.endswith(ending)


def test_a_laptop_gets_a_join_command_that_asks_for_the_code():
    saved = Household((), (), (), machines=(SavedMachine("book", is_laptop=True, setup=LocalSetup()),))
    (step,) = remaining_steps(Configuration(household=saved), FILES)
    assert step.endswith("ralnode join --no-storage")


def test_a_share_with_the_settings_of_time_machine_is_listed_with_its_options():
    saved = Household(
        (), (), (), machines=(SavedMachine("nas", shares={"mac": "mac", "docs": "docs"}, setup=LocalSetup()),)
    )
    settings = {"mac": {"keep_seconds": 0, "quota_bytes": 500}, "docs": {"quota_bytes": 500}}
    mac, docs = remaining_steps(Configuration(settings, saved), FILES)
    assert "--time-machine --quota=500B" in mac and "--time-machine" not in docs
