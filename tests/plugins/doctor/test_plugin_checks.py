"""`ralnode doctor` runs the checks that drop-in plugins offer through the hook `provide_checks`."""

import sys
from dataclasses import replace

import pytest
from page.status import node, status

from ralnode.api.checks import Finding, Level
from ralnode.api.problems import Problem
from ralnode.cli.client import NodeClient
from ralnode.core.config.effective import load
from ralnode_doctor import command, problems, software

pytestmark = pytest.mark.slow

PLUGIN = """
import sys
from ralnode.api import hookimpl
from ralnode.api.checks import Finding, Level

@hookimpl
def provide_checks():
    return {checks}
"""
TAPE_CHECKS = '[lambda status: [Finding(Level.BAD, "tape", f"status {status}", "insert one")]]'
TAPE_FINDING = Finding(Level.BAD, "tape", "status None", "insert one")


@pytest.fixture
def diagnose(tmp_path, monkeypatch):
    """Return a function that writes one plugin for each keyword, and returns the diagnosis of a machine without a node."""
    folder = tmp_path / "plugins"
    folder.mkdir(mode=0o755)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("RALNODE_PLUGINS_DIR", str(folder))
    monkeypatch.delenv("RALNODE_PLUGINS", raising=False)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(command, "load_config", lambda _: load({}, {"node.data_dir": str(tmp_path)}, is_root=False))
    monkeypatch.setattr(command, "node_client", lambda _: NodeClient([tmp_path / "no socket"]))
    monkeypatch.setattr(command, "CHECK_MODULES", (software,))

    def diagnose_with(**plugins):
        for name, checks in plugins.items():
            (folder / f"ralnode_{name}.py").write_text(PLUGIN.format(checks=checks))
            (folder / f"ralnode_{name}.py").chmod(0o644)
        return command._examine(None)

    yield diagnose_with
    for file in folder.glob("*.py"):
        sys.modules.pop(file.stem, None)


def test_the_finding_of_a_plugin_ends_the_report_and_counts(diagnose):
    diagnosis = diagnose(tape=TAPE_CHECKS, silent="None")
    assert (diagnosis.findings[-1], diagnosis.worst) == (TAPE_FINDING, Level.BAD)
    assert "plugins" not in {each.about for each in diagnosis.findings}


@pytest.mark.parametrize(
    "checks",
    ["1 / 0", "sys.exit(3)", "5", "[lambda _: 1 / 0]", "[lambda _: ['text']]", "[lambda _: [Finding('dire', '', '')]]"],
)
def test_a_failing_hook_or_check_is_a_warning_and_other_plugins_still_run(diagnose, checks):
    findings = diagnose(faulty=checks, tape=TAPE_CHECKS).findings
    (failure,) = [each for each in findings if each.about == "plugins"]
    assert failure.level is Level.WARNING and "faulty failed" in failure.found
    assert TAPE_FINDING in findings


@pytest.mark.parametrize("checks", ["[]\nimport no_such_module", "[]\nraise OSError('no')", "[]\nsys.exit(3)", "("])
def test_a_plugin_that_cannot_be_imported_is_reported_once_and_other_plugins_still_run(diagnose, checks):
    findings = diagnose(faulty=checks, tape=TAPE_CHECKS).findings
    (failure,) = [each for each in findings if each.about == "plugins"]
    assert failure.level is Level.WARNING and "faulty" in failure.found and "was refused" in failure.found
    assert TAPE_FINDING in findings


def test_a_problem_of_a_plugin_is_shown_with_its_own_words_and_advice(diagnose, monkeypatch):
    now = replace(status(0), nodes=(node("attic", problems=(Problem("reel full", 2),)),))
    monkeypatch.setattr(command, "_running", lambda _: (now, None))
    monkeypatch.setattr(command, "CHECK_MODULES", (problems,))
    provider = """[]
from ralnode.api import Provider
from ralnode.api.problems import ProblemKind

@hookimpl
def provide_service():
    return Provider("reel", print, problem_kinds=(ProblemKind("reel full", "reel is full", "reels are full", "swap"),))
"""
    assert Finding(Level.WARNING, "reel full", "on attic, 2 reels are full", "swap") in diagnose(reel=provider).findings
