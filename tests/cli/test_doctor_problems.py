"""How `doctor` judges the problems that machines report."""

from dataclasses import replace

import pytest
from page_status import node, status

from ralnode.api.problems import DISK_KINDS, Problem
from ralnode.cli.doctor import problems
from ralnode.cli.doctor.finding import Level, Target


@pytest.mark.parametrize("kind", DISK_KINDS)
@pytest.mark.parametrize(("is_me", "level"), [(True, Level.BAD), (False, Level.WARNING)])
def test_a_failing_disk_is_an_error_on_its_own_machine_and_a_warning_elsewhere(kind, is_me, level):
    failing = node("attic", is_me=is_me, problems=(Problem(kind),))
    findings = problems.look(Target(None, None, replace(status(0), nodes=(failing,))))
    assert [each.level for each in findings if each.about == kind] == [level]
