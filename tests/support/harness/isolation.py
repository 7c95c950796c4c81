"""A pytest plugin that makes the tests independent of the account that runs them, and safe beside a real pool.

Each test process gets the umask 022, an environment without the user's settings, and a private network if it may make
one. `host_guard` covers what remains shared.
"""

import os
import tempfile
from dataclasses import fields
from pathlib import Path

import pytest
from command_line import cli_fork

from harness import private_network
from harness.host_guard import SERVICE_PATHS, HostGuard, is_service_installed
from ralnode.core.config import effective
from ralnode.core.config.schema import NodeOptions

_skip_reasons = []
"""The reasons for which the guard has stopped a call of the current test."""


def pytest_sessionstart(session):
    config = session.config
    is_installed = is_service_installed()
    if is_installed and os.geteuid() == 0:
        raise pytest.UsageError(
            "/etc/ralnode or /run/ralnode exists, and root's tests could change it. Run them as an ordinary user."
        )
    if config.pluginmanager.has_plugin("dsession"):  # xdist's controller runs no tests
        return

    os.umask(0o022)  # ralnode refuses plugins and secrets in files that others may write
    _forget_user_settings()
    has_private_network = private_network.is_permitted()
    if has_private_network:
        private_network.enter()
    hidden_prefixes = _folders_of_users_node()
    if hidden_prefixes:
        _use_empty_home(config)
    if is_installed:
        hidden_prefixes += SERVICE_PATHS
    cli_fork.guard = HostGuard(not has_private_network, is_installed, hidden_prefixes)
    cli_fork.guard.install(_skip)


def _forget_user_settings():
    """Remove the variables that ralnode reads. Those that steer the tests, such as RALNODE_FROZEN, stay."""
    settings = [*effective.NOT_OPTIONS, *(field.name for field in fields(NodeOptions))]
    settings += [setting.removesuffix("_bytes").removesuffix("_seconds") for setting in settings]
    names = [effective.PREFIX + setting.upper() for setting in settings]
    names += [name for name in os.environ if name.startswith(("RALNODE_USE_", "SUDO_USER"))]
    for name in (*names, *effective.ALIASES, "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME"):
        os.environ.pop(name, None)


def _folders_of_users_node():
    """Return the folders that the user has from a `ralnode run` of their own."""
    folders = [Path.home() / ".config/ralnode", Path.home() / ".local/share/ralnode"]
    return [f"{folder}/" for folder in folders if os.access(folder, os.F_OK)]


def _use_empty_home(config):
    """Change HOME, so that no child process finds the user's node or plugins. The cache of downloaded tools stays."""
    home = tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp")  # short, for unix sockets
    config.add_cleanup(home.cleanup)
    cache = Path.home() / ".cache"
    if cache.is_dir():
        Path(home.name, ".cache").symlink_to(cache)
    os.environ["HOME"] = home.name


def _skip(reason):
    _skip_reasons.append(reason)
    pytest.skip(reason)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Report a test that the guard has stopped as skipped, even if the code under test has caught the exception."""
    report = yield
    if _skip_reasons and (report.failed or call.when == "call"):
        report.outcome = "skipped"
        report.longrepr = (str(item.path), item.location[1], _skip_reasons[0])
    if call.when == "teardown":
        _skip_reasons.clear()
    return report
