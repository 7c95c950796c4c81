"""The commands find the history of renamed files and folders under their present names."""

import re


def add(cli, folder, name, text):
    (cli.home / folder).mkdir(exist_ok=True)
    (cli.home / folder / name).write_text(text)
    cli.ok("add", folder)


def test_the_hints_of_log_work_for_a_file_that_has_moved_twice(node):
    cli = node.cli
    for text in ("first", "second"):
        add(cli, "docs", "plan", text)
    cli.ok("key", "add", "phone", "--scope", "write", "--folder", "shared")
    cli.ok("mv", "docs", "papers")
    cli.ok("mv", "papers/plan", "shared/route")
    log = cli.ok("log", "shared/route").out
    assert re.search(r"added.* docs/plan", log) and "now papers/plan" not in log
    (reference,) = re.findall(r"ralnode undelete (\S+)", log)
    assert cli.ok("cat", reference).out == "first"
    cli.ok("get", "-o", "old", reference)
    assert (cli.home / "old").read_text() == "first"
    cli.ok("undelete", reference)
    assert cli.ok("cat", "shared/route").out == "first"
    cli.ok("rm", "--now", "--yes", "shared/route")
    assert cli("log", "docs/plan").code


def test_the_trash_and_a_snapshot_are_used_under_the_new_name(node):
    cli = node.cli
    for name in ("kept", "gone", "erased"):
        add(cli, "inbox", name, name)
    cli.ok("snapshot", "add", "inbox", "before")
    cli.ok("rm", "inbox/gone", "inbox/erased")
    cli.ok("mv", "inbox", "archive")
    assert "archive/gone" in cli.ok("ls", "--deleted", "archive").out
    assert "now under 'archive/gone'" in cli("undelete", "inbox/gone").err
    assert "1 file" in cli.ok("rm", "--now", "--yes", "archive/erased").out
    cli.ok("undelete", "archive")
    assert cli.ok("cat", "archive/gone").out == cli.ok("cat", "archive/gone@before").out == "gone"
    assert "archive" in cli.ok("snapshot", "list").out
    cli.ok("snapshot", "remove", "archive", "before")


def test_an_erase_names_the_file_that_keeps_its_versions(node):
    cli = node.cli
    add(cli, "drafts", "plan", "first")
    cli.ok("mv", "drafts/plan", "drafts/plan~")
    add(cli, "drafts", "plan", "second")
    assert "also belong to drafts/plan." in cli.ok("rm", "--now", "--yes", "drafts/plan~").out


def test_an_old_name_leads_to_the_present_one(node):
    cli = node.cli
    (cli.home / "trip").mkdir()
    for name in ("map", "ticket"):
        (cli.home / "trip" / name).write_text(name)
    cli.ok("add", "trip")
    cli.ok("mv", "trip", "rome")
    cli.ok("mv", "rome/map", "rome/streets")
    cli.ok("rm", "rome/ticket")
    for command in ("ls", "du", "show", "rm"):
        assert "'trip'. It went to 'rome'" in cli(command, "trip").err
    assert "It went to 'rome/streets'" in cli("cat", "trip/map").err
    assert "does not undo a move" in cli.ok("log", "trip/map").out
    assert "does not undo a move" not in cli.ok("log", "rome/streets").out
    assert "It went to" not in cli("cat", "trip/ticket").err


def test_undelete_names_the_present_folder_and_ignores_moves_before_its_time(node):
    cli = node.cli
    (cli.home / "lake").mkdir()
    (cli.home / "lake" / "boat").write_text("boat")
    cli.ok("add", "lake", "--to", "summer/first")
    for old, new in (("summer", "autumn"), ("autumn/first", "summer"), ("summer/lake", "summer/pond")):
        cli.ok("mv", old, new)
    cli.ok("snapshot", "add", "summer", "june")
    cli.ok("mv", "summer/pond", "summer/sea")
    refusal = cli("undelete", "summer/pond").err
    assert "'summer/pond' was renamed, not deleted. It went to 'summer/sea'." in refusal
    assert "@TIME. An earlier state" in refusal
    cli.ok("mv", "summer", "winter")
    assert "It went to 'winter/sea'" in cli("ls", "summer/pond").err
