"""Which nodes are one machine."""

from ralnode.api import NodeInfo
from ralnode.engine.cluster.hosts import Machines, same_kernel


def nodes(*hosts, boot_id=""):
    return [NodeInfo(bytes([at]) * 32, f"n{at}", 1, host=host, boot_id=boot_id) for at, host in enumerate(hosts)]


def test_hosts_are_counted_unless_there_is_only_one():
    def count(*hosts):
        return Machines(nodes(*hosts)).count(info.id for info in nodes(*hosts))

    assert [count("a", "a", "b"), count("a", "a", "a"), count("a", "a", ""), count("", "", "")] == [2, 3, 2, 3]


def test_containers_on_one_kernel_are_found():
    assert len(same_kernel(nodes("a", "b", boot_id="x"))) == 2
    assert same_kernel(nodes("a", "a", boot_id="x")) == same_kernel(nodes("a", "b")) == []
