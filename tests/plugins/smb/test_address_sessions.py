"""The sessions at the pool's IP address end with it. tests/support/services/session_lab.py moves a real address."""

import signal
import socket
import subprocess
import sys
from contextlib import ExitStack
from ipaddress import IPv4Address
from random import SystemRandom

import pytest
from mounting.mounts import needs_fuse
from pools.spawned_pool import Pool
from smb.client import OVERWRITE_IF, READ_WRITE, SmbClient
from smb.hosts import PASSWORD, needs_samba
from smb.machines import SmbMachine
from waits import LIMIT_SECONDS, wait_for

from ralnode_smb import address_sessions

pytestmark = pytest.mark.slow

_SERVER = "import sys; open('/proc/self/comm', 'w').write(sys.argv[1]); print(flush=True); sys.stdin.read()"


def serve(stack, name, ip, *, is_connected=True):
    """Start a process of this name that has a socket at an address."""
    with socket.create_server((ip, 0)) as listener:
        stack.enter_context(socket.create_connection(listener.getsockname()))
        with listener.accept()[0] as connection:
            kept = [connection.fileno() if is_connected else listener.fileno()]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            process = stack.enter_context(
                subprocess.Popen([sys.executable, "-c", _SERVER, name], pass_fds=kept, **pipes)
            )
    process.stdout.readline()
    return process


@pytest.mark.parametrize("way", ["lost", "unset", "lost before the helper's start"])
def test_only_sambas_sessions_at_an_address_that_has_left_are_ended(monkeypatch, way):
    subnet = "127.{}.{}".format(*SystemRandom().choices(range(1, 255), k=2))  # other tests have real servers
    pool_ip, own_ip = f"{subnet}.250", f"{subnet}.25"
    addresses = [IPv4Address(own_ip), IPv4Address(pool_ip)]
    monkeypatch.setattr(address_sessions, "own_addresses", lambda with_v6: addresses)
    with ExitStack() as stack:
        ending = serve(stack, "smbd[desktop]", pool_ip)
        staying = [serve(stack, "smbd", own_ip), serve(stack, "sshd", pool_ip)]
        staying.append(serve(stack, "smbd", pool_ip, is_connected=False))
        sessions = address_sessions.AddressSessions()
        if way != "lost before the helper's start":
            assert sessions.update(pool_ip) == 0
        addresses.pop()
        assert sessions.update("" if way == "unset" else pool_ip) == 1
        assert ending.wait(LIMIT_SECONDS) == -signal.SIGKILL
        assert [each.poll() for each in staying] == [None] * 3


@needs_fuse
@needs_samba
def test_a_file_that_samba_closes_for_a_vanished_client_revives_no_deleted_file():
    with Pool() as pool:
        node = pool.machine("attic").start()
        node.add("home", {"closed": b"old", "dropped": b"old"})
        with SmbMachine(node.socket) as machine:
            machine.add_account("anna", PASSWORD)
            machine.ralnode("smb", "add", "home", "--user", "anna")
            config = machine.path("/etc/samba/ralnode.conf")
            config.write_text(config.read_text().replace("guest ok = no", "guest ok = yes").replace('"anna"', ""))
            with SmbClient(machine.port, "home") as client, client.opened("closed", READ_WRITE, OVERWRITE_IF) as closed:
                client.write(closed, b"whole")
                client.write(client.open("dropped", READ_WRITE, OVERWRITE_IF), b"fragment")
                for name in ("closed", "dropped"):
                    node.ask("rm", path=f"home/{name}")
            with SmbClient(machine.port, "home") as client:
                wait_for(
                    lambda: any("(from" in name for name in client.names("")), explain=lambda: str(client.names(""))
                )
                assert [client.get(name) for name in client.names("")] == [b"whole", b"fragment"]
