"""`install` sets up only the jobs to which root has agreed. tests/support/services/standby_lab.py runs the real ones."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
import typer

from ralnode.api import LocalError, NotFoundError, UnavailableError
from ralnode.internal import jobs
from ralnode.internal.jobs import Job, JobOffer
from ralnode.protocol.answers import ReplacedAnswer
from ralnode_install import member_jobs
from ralnode_install.member_jobs import MemberJobs

STANDBY = (Job(jobs.LEASE, "home", ("--ip=192.168.1.250",)), Job(jobs.SMB_USERS, options=("--encrypt",)))
STANDBY_COMMANDS = ["address set home --ip=192.168.1.250", "smb enable --encrypt --install-samba"]
PHOTOS, SECRETS = Job(jobs.WATCH, "/my $(photos); false"), Job(jobs.WATCH, "/root", ("--private-keys",))
OFFER = JobOffer(False, False, STANDBY, (PHOTOS, SECRETS, Job(jobs.OFFSITE), Job("reboot")), 9080)


@pytest.fixture
def set_up(tmp_path, monkeypatch):
    """Return a function that runs the command's last part, and returns the commands of ralnode that it has started."""
    log = tmp_path / "log"
    program = ["sh", "-c", f'echo "$*" >>{log}; [ "$3" != broken ]', "ralnode"]
    monkeypatch.setattr(member_jobs, "program_for_units", lambda: program)
    monkeypatch.setattr(member_jobs, "take_over", lambda *_, **__: ReplacedAnswer("new", "nas", "id", False))
    monkeypatch.setattr(member_jobs.time, "sleep", lambda _: None)

    def run(*offers, answers=(), **choices):
        log.write_text("")
        monkeypatch.setattr(typer, "confirm", Mock(side_effect=answers))
        client = Mock(ask=Mock(side_effect=offers or [OFFER, OFFER]))
        replace(MemberJobs(client, 9080, None, None, False, bool(answers), False), **choices).set_up()
        return log.read_text().splitlines()

    run.log = log
    return run


@pytest.mark.parametrize("offer", [OFFER, replace(OFFER, is_behind=True), UnavailableError("it has stopped")])
def test_a_script_that_only_joins_is_neither_asked_nor_held_up_nor_given_a_job(set_up, capsys, offer):
    assert set_up(offer, yes=True) == [] and not capsys.readouterr().out


def test_a_machine_stands_by_after_a_yes_or_with_the_flag(set_up):
    assert set_up(replace(OFFER, inherited=()), answers=[False]) == []
    assert "installs Samba" in typer.confirm.call_args.args[0]
    assert set_up(replace(OFFER, inherited=()), may_ask=True, stands_by=False) == []
    assert set_up(replace(OFFER, inherited=()), answers=[True]) == STANDBY_COMMANDS
    assert set_up(replace(OFFER, is_behind=True, standby=()), OFFER, stands_by=True) == STANDBY_COMMANDS


def test_no_option_agrees_to_a_job_that_a_member_has_recorded(set_up, capsys):
    offer = replace(OFFER, standby=(*STANDBY, SECRETS))
    assert set_up(offer, offer, predecessor="nas", stands_by=True, yes=True) == STANDBY_COMMANDS
    assert "ralnode watch add /root --private-keys" in capsys.readouterr().out


def test_the_owner_chooses_among_the_predecessors_jobs(set_up, capsys):
    assert set_up(predecessor="nas", answers=[False, True, False]) == [f"watch add {PHOTOS.subject}"]
    left = capsys.readouterr().out
    assert "/root" in left and "offsite setup REPOSITORY" in left and "photos" not in left


def test_a_recorded_mount_cannot_replace_a_unit_of_ralnode():
    shipped = [path.name for path in (Path(__file__).parents[3] / "systemd").glob("ralnode-*.service")]
    for unit in (*shipped, "ralnode-address.service", "ralnode-smb-root-helper.service"):
        command = jobs.command_for_root(Job(jobs.MOUNT, "/mnt/pool", name=unit))
        assert "tee /etc/systemd/system/ralnode-" in command and unit not in command


def test_a_failure_is_named_and_keeps_no_other_job_from_its_turn(set_up):
    offer = replace(OFFER, standby=(replace(STANDBY[0], subject="broken"), STANDBY[1]))
    with pytest.raises(LocalError, match=r"address set broken .* has failed\. Repeat"):
        set_up(offer, stands_by=True)
    assert set_up.log.read_text().splitlines()[1:] == STANDBY_COMMANDS[1:]


def test_a_standby_never_moves_the_pools_page_to_its_own_port(set_up):
    with pytest.raises(LocalError, match="page_port is 9081"):
        set_up(stands_by=True, page_port=9081)
    assert "address" not in set_up.log.read_text()


def test_a_machine_that_has_met_nobody_does_not_claim_to_stand_by(set_up):
    with pytest.raises(UnavailableError, match="has not met"):
        set_up(JobOffer(False, True, (), (), 0), stands_by=True)


def test_a_mistyped_predecessor_is_to_be_corrected_and_not_repeated(set_up, monkeypatch):
    monkeypatch.setattr(member_jobs, "take_over", Mock(side_effect=NotFoundError("no machine is called 'nass'")))
    with pytest.raises(NotFoundError, match=r"member all the same\. Correct that"):
        set_up(predecessor="nass")
