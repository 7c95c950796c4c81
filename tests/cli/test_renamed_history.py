"""The commands find the history of renamed files and folders under their present names."""

import re


def add(cli, name, text):
    (cli.home / "docs").mkdir(exist_ok=True)
    (cli.home / "docs" / name).write_text(text)
    cli.ok("add", "docs")


def test_the_hints_of_log_work_for_a_file_that_has_moved_twice(node):
    cli = node.cli
    for text in ("first", "second"):
        add(cli, "plan", text)
    cli.ok("key", "add", "phone", "--scope", "write", "--folder", "shared")
    cli.ok("mv", "docs", "papers")
    cli.ok("mv", "papers/plan", "shared/route")
    log = cli.ok("log", "shared/route").out
    assert re.search(r"added +docs/plan", log) and "now papers/plan" not in log
    (reference,) = re.findall(r"ralnode undelete (\S+)", log)
    assert cli.ok("cat", reference).out == "first"
    cli.ok("get", "-o", "old", reference)
    assert (cli.home / "old").read_text() == "first"
    cli.ok("undelete", reference)
    assert cli.ok("cat", "shared/route").out == "first"
    cli.ok("rm", "--now", "--yes", "shared/route")
    assert not node.ask("trash", path="")["size_bytes"]


def test_the_trash_and_a_snapshot_are_used_under_the_new_name(node):
    cli = node.cli
    for name in ("kept", "gone", "erased"):
        add(cli, name, name)
    cli.ok("snapshot", "add", "docs", "before")
    cli.ok("rm", "docs/gone", "docs/erased")
    cli.ok("mv", "docs", "papers")
    assert "papers/gone" in cli.ok("ls", "--deleted", "papers").out
    assert "now under 'papers/gone'" in cli("undelete", "docs/gone").err
    assert "1 file" in cli.ok("rm", "--now", "--yes", "papers/erased").out
    cli.ok("undelete", "papers")
    assert cli.ok("cat", "papers/gone").out == cli.ok("cat", "papers/gone@before").out == "gone"
    assert "papers" in cli.ok("snapshot", "list").out
    cli.ok("snapshot", "remove", "--yes", "papers", "before")


def test_an_erase_names_the_file_that_keeps_its_versions(node):
    cli = node.cli
    add(cli, "plan", "first")
    cli.ok("mv", "docs/plan", "docs/plan~")
    add(cli, "plan", "second")
    assert "also belong to docs/plan." in cli.ok("rm", "--now", "--yes", "docs/plan~").out
