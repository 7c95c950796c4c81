"""`install` and `doctor` warn of an older package, and of a credential that systemd ignores."""

from unittest.mock import Mock

import pytest

from ralnode.internal.system import units
from ralnode.internal.system.host_warnings import find_host_warnings
from ralnode.internal.system.layout import Layout


def write(layout, path, text=""):
    layout.at(path).parent.mkdir(parents=True, exist_ok=True)
    layout.at(path).write_text(text)


@pytest.mark.parametrize(
    ("listed", "is_installed", "is_warned"),
    [("/etc/ralnode/ralnode.toml", False, True), ("/etc/ralnode/ralnode.toml", True, False), ("/lib", False, False)],
)
def test_only_a_removed_package_that_owns_the_settings_is_a_danger(layout, listed, is_installed, is_warned):
    write(layout, "/var/lib/dpkg/info/ralnode.list", f"/etc\n{listed}\n")
    if is_installed:
        write(layout, "/usr/lib/ralnode/ralnode")
    assert ["not purged" in each.found for each in find_host_warnings(layout)] == [True] * is_warned


@pytest.mark.parametrize(("version", "is_warned"), [("249.11-0ubuntu3", True), ("252.39-1~deb12u1", False)])
def test_a_credential_is_named_if_systemd_is_too_old_to_read_it(layout, monkeypatch, version, is_warned):
    monkeypatch.setattr(Layout, "is_running_system", True)
    monkeypatch.setattr(units, "systemctl", Mock(return_value=version))
    assert list(find_host_warnings(layout)) == []
    write(layout, "/etc/credstore/cluster-key")
    assert ["ignores /etc/credstore" in each.found for each in find_host_warnings(layout)] == [True] * is_warned
