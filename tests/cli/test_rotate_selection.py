"""`rotate --except` shuts out a whole machine."""

from types import SimpleNamespace

from ralnode.cli.commands.rotate import _select_nodes

ONLINE = [
    SimpleNamespace(name=name, id=f"id of {name}", host=host)
    for name, host in {
        "attic": "a",
        "attic-disk2": "a",
        "nas-disk2": "n",
        "nas-disk3": "n",
        "old": "",
        "older": "",
    }.items()
]


def shut_out(name):
    kept = _select_nodes(ONLINE, [name], "n", everyone=False)
    return [node.name for node in ONLINE if node not in kept]


def test_no_disk_of_an_excluded_machine_gets_the_new_secret():
    assert shut_out("attic") == ["attic", "attic-disk2"]


def test_a_disk_of_this_machine_or_a_node_without_a_host_is_excluded_alone():
    assert (shut_out("nas-disk2"), shut_out("old")) == (["nas-disk2"], ["old"])
