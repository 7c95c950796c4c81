"""`ralnode add` never loses, skips or overwrites a file silently. The command runs in this process, against a real node."""

import json
import mmap
import os
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
from disks.file_systems import Disks
from waits import wait_for

from ralnode.cli import upload_frames
from ralnode.cli.client import NodeClient
from ralnode.cli.commands import add as add_command
from ralnode.cli.fd_passing import FdSender
from ralnode.cli.main import main
from ralnode.cli.upload import Sender
from ralnode.localfs import file_identity
from ralnode.protocol.frames import Tag, TransferEntry

pytestmark = pytest.mark.slow


@pytest.fixture
def lab(node, tmp_path, monkeypatch, capsys):
    folder, client = tmp_path / tmp_path.name, NodeClient([node.socket])
    monkeypatch.setenv("RALNODE_SOCKET", str(node.socket))

    def write(files):
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)

    def run(*arguments, code=0):
        monkeypatch.setattr("sys.argv", ["ralnode", "--json", *map(str, arguments)])
        try:
            ended = main()
        except SystemExit as error:
            ended = error.code
        out, err = capsys.readouterr()
        assert (ended or 0) == code, err
        return json.loads(out or "{}")

    def stored():
        found = {}
        for frame in client.frames("/v1/read", {"ref": folder.name}):
            if frame.tag == Tag.ENTRY:
                path = TransferEntry.decode(frame.payload).path
            elif frame.tag == Tag.DATA:
                found[path] = found.get(path, "") + frame.payload.decode()
        return found

    def add(*options, code=0):
        return run("add", folder, "--copies", "1", *options, code=code)

    return SimpleNamespace(folder=folder, write=write, run=run, add=add, stored=stored)


@pytest.fixture
def card(lab, tmp_path):
    """Put the lab's folder on a real exFAT disk, whose change times are the modification times."""
    (tmp_path / "disks").mkdir()
    with Disks(tmp_path / "disks") as disks:
        (disk := disks.mount("exfat-fuse") / lab.folder.name).mkdir()
        lab.folder.symlink_to(disk)
        yield disk


def write_unnoticed(path, text):
    """Write into a file and keep its date, as VeraCrypt does."""
    before = path.stat()
    with path.open("r+") as file:
        file.write(text)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def kinds(answer):
    return {each["path"]: each["kind"] for each in answer["left_out"]}


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("options", [(), ("--link",), ("--to", "inner", "--replace")])
def test_other_content_with_the_same_size_and_date_is_stored(lab, options):
    lab.write({"a": "one", "b": "same"})
    os.utime(lab.folder / "a", (1e9, 1e9))
    lab.add("--wait", *options)
    lab.write({"a": "two"})
    os.utime(lab.folder / "a", (1e9, 1e9))
    answer = lab.add(*options)
    assert (answer["changed_count"], answer["reused_bytes"]) == (1, 4)
    assert lab.add("--checksum", *options)["reused_bytes"] == 0


def test_a_recreated_folder_keeps_the_older_files_also_in_later_adds(lab):
    lab.write({"1": "a", "2": "b"})
    lab.add()
    shutil.rmtree(lab.folder)
    for files in ({"1": "c"}, {"2": "d"}):
        lab.write(files)
        assert len(lab.add()["moved_aside"]) == 1
    assert sorted(lab.stored().values()) == list("abcd")
    assert lab.stored()["2"] == "d"


def test_a_recreated_single_file_keeps_the_older_one(lab):
    for text in ("one", "two"):
        lab.folder.write_text(text)
        answer = lab.add()
        lab.folder.unlink()
    assert len(answer["moved_aside"]) == 1
    assert lab.stored() == {"": "two"}


def test_cards_that_look_alike_replace_nothing(lab, monkeypatch):
    monkeypatch.setattr(file_identity, "birth_ns", lambda _: 315_532_800 * 10**9)
    for text in "ab":
        lab.write({"1": text})
        lab.add()
    assert sorted(lab.stored().values()) == ["a", "b"]


@pytest.mark.parametrize("options", [(), ("--link",)])
def test_other_content_with_the_same_stamp_on_a_card_is_stored_beside_the_earlier_one(lab, card, options):
    lab.write({"1": "one"})
    os.utime(card / "1", (1e9, 1e9))
    lab.add()
    lab.add(*options)
    write_unnoticed(card / "1", "two")
    assert len(lab.add(*options)["moved_aside"]) == 1
    assert sorted(lab.stored().values()) == ["one", "two"]
    again = lab.add(*options)
    assert (again["same_count"], again["changed_count"], again["moved_aside"]) == (1, 0, [])


def test_move_from_a_card_keeps_a_file_that_has_changed_under_the_same_stamp(lab, card, monkeypatch):
    lab.write({"edited": "one", "same": "same"})
    for each in card.iterdir():
        os.utime(each, (1e9, 1e9))
    await_copies = add_command.await_copies

    def disturbed(*arguments):
        path = await_copies(*arguments)
        write_unnoticed(card / "edited", "two")
        return path

    monkeypatch.setattr(add_command, "await_copies", disturbed)
    answer = lab.run("add", card, "--copies", "1", "--move", code=74)
    assert [each["reason"] for each in answer["originals_kept"]] == ["it changed after it was read"]
    assert [each.name for each in card.iterdir()] == ["edited"]


@pytest.mark.parametrize("size_bytes", [3, 100_000, 300_000], ids=["small", "sent", "lent"])
def test_a_second_write_to_a_mapped_page_is_stored(lab, tmp_path, size_bytes):
    (tmp_path / "disks").mkdir()
    with Disks(tmp_path / "disks") as disks:
        lab.folder.symlink_to(disks.mount("ext4"))
        lab.write({"db": "." * size_bytes})
        with (lab.folder / "db").open("r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
            for text in ("one", "two"):
                pages[:3] = text.encode()
                lab.add("--name", lab.folder.name)
                assert lab.stored()["db"][:3] == text


def test_saving_by_rename_makes_a_version_and_a_mode_changes_no_content(lab):
    lab.write({"a": "one", "b": "b"})
    lab.add()
    lab.write({"new": "two"})
    (lab.folder / "new").replace(lab.folder / "a")
    (lab.folder / "b").chmod(0o600)
    assert lab.add()["changed_count"] == 1
    assert lab.stored() == {"a": "two", "b": "b"}


def test_keep_both_can_be_repeated(lab):
    lab.write({"a": "one"})
    lab.add()
    lab.write({"a": "two", "a (2)": "own"})
    for _ in range(2):
        lab.add("--keep-both")
        assert lab.stored() == {"a": "one", "a (2)": "own", "a (3)": "two"}
    lab.add()
    assert "one" in lab.stored().values()


def test_mirror_spares_what_is_left_out(lab):
    lab.write(dict.fromkeys(["a", "gone", ".h/x", "b.o", "build/x", "pipe"], "x"))
    lab.add("--hidden")
    lab.write({".ralignore": "build/", "data/cluster.secret": "x", "data/storage.lock": ""})
    (lab.folder / "gone").unlink()
    (lab.folder / "pipe").unlink()
    os.mkfifo(lab.folder / "pipe")
    (lab.folder / "link").symlink_to("..")
    found = kinds(lab.add("--mirror", "--no-hidden", "--exclude", "*.o", code=74))
    assert [found[name] for name in (".h", "build", "data", "pipe", "link")] == [
        "hidden",
        "excluded",
        "data folder",
        "failed",
        "link",
    ]
    assert set(lab.stored()) == {"a", ".h/x", "b.o", "build/x", "pipe"}


PEM_KEY = "-----BEGIN OPENSSH PRIVATE KEY-----"
VISIBLE = {"a": "a", "id_rsa": PEM_KEY, "Thumbs.db": "t", "closed/diary": "d"}
DOTTED = {".git/HEAD": "h", ".git/objects/ab/c": "c", "closed/.gitignore": "i", ".shared": "s"}
PRIVATE = {".ssh/config": "s", ".env": "e", ".git/token": "t", ".config/app/login": "l", ".tls/key.pem": PEM_KEY}
PRIVATE[".export.asc"] = "-----BEGIN PGP PRIVATE KEY BLOCK-----"
SYSTEM = {".DS_Store": "d", ".Trash-1000/old": "o", ".git/Thumbs.db": "t"}


@pytest.fixture
def home(lab):
    """Fill the lab's folder with visible, dotted, private and system files."""
    lab.write(VISIBLE | DOTTED | PRIVATE | SYSTEM)
    modes = {"id_rsa": 0o600, "closed": 0o700, ".shared": 0o640, ".env": 0o600, ".git/token": 0o400, ".config": 0o700}
    for name, mode in modes.items():
        (lab.folder / name).chmod(mode)


@pytest.mark.parametrize("options", [(), ("--link",)])
def test_dot_names_are_stored_except_private_and_system_files(lab, home, options):
    os.mkfifo(lab.folder / ".git/pipe")
    left_out = kinds(lab.add(*options))
    assert lab.stored() == VISIBLE | DOTTED
    private = dict.fromkeys([".ssh", ".env", ".git/token", ".config", ".tls/key.pem", ".export.asc"], "hidden")
    assert left_out == private | dict.fromkeys([".DS_Store", ".Trash-1000", ".git/Thumbs.db", ".git/pipe"], "excluded")


def test_each_choice_of_dot_names_gives_the_cid_that_cid_prints(lab, home):
    choices = {"--no-hidden": VISIBLE, "": VISIBLE | DOTTED, "--hidden": VISIBLE | DOTTED | PRIVATE | SYSTEM}
    for option, files in choices.items():
        answer = lab.add(*option.split())
        assert lab.stored() == files
        assert answer["root"] == lab.run("cid", lab.folder, *option.split())["cid"]
        assert (answer["changed_count"], answer["moved_aside"]) == (0, [])


def test_a_dot_name_that_is_asked_for_is_stored_with_its_private_files(lab, home):
    lab.add("--exclude", "!.env", "--exclude", "!.config", "--exclude", "!token", "--exclude", "!Thumbs.db")
    assert lab.stored().keys() - (VISIBLE | DOTTED).keys() == {".env", ".config/app/login", ".git/Thumbs.db"}
    for name in (".ssh", ".env"):
        answer = lab.run("add", lab.folder / name, "--to", f"{lab.folder.name}/named")
        assert (answer["file_count"], answer["left_out"]) == (1, [])


def test_neither_mirror_nor_move_removes_private_or_system_files(lab, home):
    lab.add("--hidden")
    assert lab.add("--mirror")["removed_count"] == 0
    lab.add("--move", code=74)
    assert lab.stored() == VISIBLE | DOTTED | PRIVATE | SYSTEM
    left = {str(path.relative_to(lab.folder)) for path in lab.folder.rglob("*") if path.is_file()}
    assert left == set(PRIVATE | SYSTEM)


def test_an_ignore_file_that_cannot_be_decoded_stores_and_removes_nothing_of_its_folder(lab):
    lab.write({"a": "a", "in/old": "o"})
    lab.add()
    lab.write({"in/new": "n"})
    (lab.folder / "in/.ralignore").write_text("Grüße", "cp1252")
    for option in ("--mirror", "--move"):
        assert kinds(lab.add(option, code=74)) == {"in": "failed"}
    (lab.folder / "in/.ralignore").rename(lab.folder / ".ralignore")
    lab.add("--mirror", code=74)
    assert lab.stored() == {"a": "a", "in/old": "o"}
    assert sorted(each.name for each in (lab.folder / "in").iterdir()) == ["new", "old"]


def test_a_repeated_move_still_obeys_the_ignore_file(lab):
    lab.write({"a": "a", "draft": "d", ".ralignore": "draft", ".DS_Store": "s"})
    for _ in range(2):
        lab.add("--move")
    assert lab.stored() == {"a": "a", ".ralignore": "draft"}
    assert (lab.folder / "draft").exists()


def test_a_mount_point_with_only_a_marker_is_not_mirrored(lab):
    lab.write({".keep": "k"})
    lab.add("--mirror")
    lab.add("--mirror")
    lab.write({"a": "a"})
    lab.add("--mirror")
    (lab.folder / "a").unlink()
    lab.add("--mirror", code=77)
    assert "a" in lab.stored()


def test_a_surviving_dot_file_does_not_make_new_photos_versions_of_the_old(lab):
    lab.write({"1": "a", "2": "b", ".nomedia": "n", "settings/.a": "x", "settings/.b": "y"})
    lab.add()
    for name in "12":
        (lab.folder / name).unlink()
    lab.write({"1": "c", "2": "d", "settings/.a": "z"})
    lab.add()
    assert sorted(lab.stored().values()) == list("abcdnyz")


@pytest.mark.parametrize("options", [(), ("--mirror",)])
def test_a_file_that_replaces_a_folder_removes_it_only_with_mirror(lab, options):
    lab.write({"a": "a", "b": "b"})
    lab.add()
    answer = lab.run("add", lab.folder / "a", "--name", lab.folder.name, "--replace", *options)
    assert lab.stored() == {"": "a"}
    assert (answer["removed_count"], len(answer["moved_aside"])) == ((2, 0) if options else (0, 1))


def test_folders_keep_their_dates_and_their_cid(lab, tmp_path):
    lab.write({"2016/day/a": "a"})
    (lab.folder / "empty").mkdir()
    root = lab.add()["root"]
    dates = {"": 1_400_000_000, "2016": 1_460_000_000, "2016/day": 1_470_000_000, "empty": 1_000}
    for name, seconds in dates.items():
        os.utime(lab.folder / name, (seconds, seconds))
    assert lab.add()["root"] == root
    lab.run("rm", lab.folder.name)
    lab.run("undelete", lab.folder.name)
    lab.run("get", lab.folder.name, "-o", tmp_path / "back")
    assert {name: (tmp_path / "back" / name).stat().st_mtime for name in dates} == dates


def test_a_dot_file_that_is_named_itself_is_stored_even_with_no_hidden(lab):
    lab.write({".profile": "p"})
    lab.run("add", lab.folder / ".profile", "--no-hidden", "--to", f"{lab.folder.name}/")
    assert lab.stored() == {".profile": "p"}


def test_a_path_that_ends_in_two_dots_is_stored_under_the_name_of_its_folder(lab):
    lab.write({"a": "a", "inner/b": "b"})
    lab.run("add", f"{lab.folder}/inner/..")
    assert lab.stored() == {"a": "a", "inner/b": "b"}


def test_cid_leaves_out_what_add_does(lab):
    lab.write({"a": "a", "b": "b", "c": "c", ".ralignore": "b"})
    assert lab.add("--exclude", "c")["root"] == lab.run("cid", lab.folder, "--exclude", "c")["cid"]


def test_no_ralignore_stores_what_an_ignore_file_names(lab):
    files = {"a": "a", "2019/b": "b", ".ralignore": "/2019"}
    lab.write(files)
    assert kinds(lab.add("--no-ralignore", "--no-hidden")) == {".ralignore": "hidden"}
    flags = ("--hidden", "--no-ralignore")
    assert lab.add(*flags)["root"] == lab.run("cid", lab.folder, *flags)["cid"]
    assert lab.stored() == files


def test_a_missing_path_or_a_long_one_stops_no_other(lab):
    lab.write({"a": "a", "/".join(["x" * 250] * 5): "deep"})
    assert list(kinds(lab.run("add", lab.folder / "missing", lab.folder, code=66)).values()) == ["failed"]
    assert lab.stored() == {"a": "a"}


@pytest.mark.parametrize("is_lent", [True, False])
def test_files_that_change_or_vanish_meanwhile_are_listed(lab, monkeypatch, is_lent):
    lab.write({"a": "a", "busy": "x" * (6 << 20), "gone": "x", "z": "z"})
    pieces_of = upload_frames._item

    def disturbed(item, *rest):
        for number, piece in enumerate(pieces_of(item, *rest)):
            if item.path == (b"busy",) and number == (0 if is_lent else 8):
                lab.write({"busy": "y" * (6 << 20)})
                (lab.folder / "gone").unlink()
            yield piece

    monkeypatch.setattr(upload_frames, "_item", disturbed)
    if not is_lent:
        monkeypatch.setattr(FdSender, "lend", lambda *_: "")
    assert kinds(lab.add(code=74)) == {"busy": "failed", "gone": "failed"}
    assert lab.stored() == {"a": "a", "z": "z"}


def test_move_removes_only_what_is_stored_and_unchanged(lab, node, monkeypatch):
    lab.write({"sub/a": "a", "empty": "", "edited": "e", "removed": "r", ".h": "h", "b.o": "o"})
    (lab.folder / ".h").chmod(0o600)
    (lab.folder / "hard").hardlink_to(lab.folder / "sub/a")
    (lab.folder / "link").symlink_to("b.o")
    await_copies = add_command.await_copies

    def disturbed(*arguments):
        path = await_copies(*arguments)
        lab.write({"edited": "E", "late": "l"})
        node.cli.ok("rm", f"{lab.folder.name}/removed")
        return path

    monkeypatch.setattr(add_command, "await_copies", disturbed)
    assert lab.add("--move", "--exclude", "*.o", code=74)["originals_removed_count"] == 4
    assert {each.name for each in lab.folder.iterdir()} == {"edited", "removed", "late", ".h", "b.o"}


def test_a_moved_file_never_becomes_a_version_of_its_namesake(lab):
    lab.write({"1": "first", "stays": "x"})
    lab.add("--move", "--exclude", "stays")
    lab.write({"1": "second"})
    lab.add("--exclude", "stays")
    assert sorted(lab.stored().values()) == ["first", "second"]


def test_move_after_link_leaves_a_real_copy(lab):
    lab.write({"a": "linked" * 500_000})
    lab.add("--link")
    lab.add("--move")
    assert not lab.folder.exists()
    assert lab.stored() == {"a": "linked" * 500_000}


def test_a_lone_machine_moves_without_a_setting_but_not_once_it_has_an_absent_peer(lab, new_node, monkeypatch):
    monkeypatch.setattr(add_command, "_STUCK_MAX", 2)
    first = new_node("--name", "first", "--capacity", "100MB")
    monkeypatch.setenv("RALNODE_SOCKET", str(first.socket))
    lab.write({"a": "alone" * 500_000})
    lab.run("add", lab.folder, "--link")
    assert lab.run("add", lab.folder, "--move")["originals_removed_count"] == 1
    assert not lab.folder.exists()
    assert first.cli.ok("cat", f"{lab.folder.name}/a").out == "alone" * 500_000
    second = new_node("--name", "second", "--capacity", "100MB", "--join", first.ask("invite")["code"])
    wait_for(lambda: first.ask("copies", path=lab.folder.name)["copies"] == 2)
    second.cli.ok("stop")
    second.wait()
    monkeypatch.setattr(add_command, "_count_expected", lambda _: 1)  # as when the pool no longer waits for it
    lab.write({"b": "later"})
    lab.run("add", lab.folder, "--move", code=69)
    assert (lab.folder / "b").exists()


def test_move_keeps_an_original_whose_extended_attributes_are_not_stored(lab, monkeypatch):
    lab.write({"fits": "f", "large": "l", "tagged later/a": "a"})
    os.setxattr(lab.folder / "fits", "user.note", b"x")
    os.setxattr(lab.folder / "large", "user.note", b"x" * 2000)
    monkeypatch.setattr(upload_frames, "xattr_bytes", lambda xattrs: 10 * len(str(xattrs)))  # ext4 holds only 4 KB
    await_copies = add_command.await_copies

    def disturbed(*arguments):
        path = await_copies(*arguments)
        os.setxattr(lab.folder / "tagged later", "user.note", b"x")
        return path

    monkeypatch.setattr(add_command, "await_copies", disturbed)
    answer = lab.add("--move", code=74)
    assert [each["path"] for each in answer["originals_kept"]] == ["large", "tagged later"]
    assert {each.name for each in lab.folder.iterdir()} == {"large", "tagged later"}


def test_too_few_machines_leave_the_originals(lab, monkeypatch):
    monkeypatch.setattr(add_command, "_STUCK_MAX", 0)
    lab.write({"a": "alone"})
    lab.run("add", lab.folder, "--move", "--copies", "2", code=69)
    assert (lab.folder / "a").exists()


@pytest.mark.parametrize(
    "options",
    [
        "--move --link",
        "--move --mirror",
        "--keep-both --replace",
        pytest.param("--move --from ipfs", marks=pytest.mark.needs_plugin("import")),
    ],
)
def test_contradictory_options_are_refused(lab, options):
    lab.write({"a": "a"})
    assert lab.add(*options.split(), code=64) == {}


@pytest.mark.parametrize("options", [(), ("--link", "--wait")])
@pytest.mark.parametrize("new", [{"day/1": "c", "day/2": "d"}, {"day/1": "c"}])
def test_a_folder_that_was_emptied_and_filled_again_keeps_the_older_files(lab, options, new):
    lab.write({"day/1": "a", "day/2": "b", "notes": "n"})
    lab.add(*options)
    for file in list(lab.folder.glob("day/*")):
        file.unlink()
    lab.write(new)
    lab.add(*options)
    assert sorted(lab.stored().values()) == sorted([*"abn", *new.values()])
    assert new.items() <= lab.stored().items()


def test_a_file_left_out_of_a_refilled_folder_replaces_nothing_later(lab):
    lab.write({"1": "a", "2": "b", "3": "c"})
    lab.add()
    for name in "123":
        (lab.folder / name).unlink()
    lab.write({"1": "d", "2": "e", "3": "f"})
    lab.add("--exclude", "3")
    lab.add()
    assert sorted(lab.stored().values()) == list("abcdef")


def test_editing_every_file_in_place_or_saving_the_only_one_makes_versions(lab):
    lab.write({"1": "a", "2": "b", "alone/3": "c"})
    lab.add()
    lab.write({"1": "d", "2": "e", "new": "f"})
    (lab.folder / "new").replace(lab.folder / "alone/3")
    assert lab.add()["changed_count"] == 3
    assert lab.stored() == {"1": "d", "2": "e", "alone/3": "f"}


def rename_before(monkeypatch, owner, name, old, new, is_due=lambda *_arguments: True):
    """Rename a folder of the pool just before the first call of a method for which `is_due` holds."""
    method, moves = getattr(owner, name), [{"old": old, "new": new}]
    client = NodeClient([Path(os.environ["RALNODE_SOCKET"])])

    def rename_first(*arguments, **options):
        if moves and is_due(*arguments):
            client.command("mv", moves.pop())
        return method(*arguments, **options)

    monkeypatch.setattr(owner, name, rename_first)


@pytest.mark.parametrize("step", ["second path", "copies", "removal"])
def test_a_move_of_several_paths_follows_a_rename_of_their_folder(lab, monkeypatch, step):
    top = lab.folder.name
    lab.write({"a": "a", "b": "b"})
    owner, name, is_due = {
        "second path": (Sender, "__init__", lambda _self, _ctx, path, _params: path.name == "b"),
        "copies": (NodeClient, "ask", lambda _self, _kind, name, *_more: name == "copies"),
        "removal": (Sender, "stored_roots", lambda *_arguments: True),
    }[step]
    rename_before(monkeypatch, owner, name, f"{top}/old", f"{top}/new", is_due)
    monkeypatch.setattr(add_command, "show_added", lambda _ctx, answer, _format: paths.append(answer.path))
    paths = []
    lab.run("add", lab.folder / "a", lab.folder / "b", "--to", f"{top}/old", "--copies", "1", "--move")
    assert lab.stored() == {"new/a": "a", "new/b": "b"}
    assert paths[-1] == f"{top}/new/b"
    assert not list(lab.folder.iterdir())
