"""`doctor` names the address filter of a unit, and the command that lifts it."""

from ipaddress import ip_address

import pytest

from ralnode_doctor.service import judge_boot, judge_filter

LIFT = "sudo systemctl set-property ralnode@disk-2 IPAddressAllow=any"


@pytest.mark.parametrize(
    ("own", "dht", "level"),
    [("10.0.0.2", False, "ok"), ("10.0.0.2", True, "warning"), ("2001:db8::2", False, "warning")],
)
def test_doctor_warns_when_the_node_needs_what_is_blocked(own: str, dht: bool, level: str) -> None:
    closed = judge_filter("ralnode@disk-2", ["10.0.0.0/8"], [ip_address(own)], has_public_dht=dht)
    assert closed.level == level and LIFT in closed.found + closed.remedy
    lifted = judge_filter("ralnode@disk-2", ["0.0.0.0/0", "::/0"], [ip_address(own)], has_public_dht=dht)
    assert lifted.level == "ok" and LIFT not in lifted.found


@pytest.mark.parametrize("state", ["enabled", "enabled-runtime", "disabled", "masked"])
def test_a_service_that_will_not_start_at_boot_gets_a_remedy(state):
    remedy = judge_boot("ralnode", state).remedy
    assert ("enable --now ralnode" in remedy) == (state != "enabled")
    assert ("unmask" in remedy) == (state == "masked")
