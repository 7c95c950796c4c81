"""The manual agrees with the program: its references, links, command lines, configuration examples and recipes."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from contextlib import suppress
from datetime import UTC, datetime
from itertools import dropwhile, groupby

import pytest
import typer
from command_line.command_tree import load_all_commands, unknown_words
from interop.gateways import is_open
from interop.recipes import DOCS, filled, recipe
from pools.spawned_pool import Pool, write_tree
from releases.installed import ROOT
from waits import wait_for

from ralnode.cli.arguments import split_line
from ralnode.cli.main import main
from ralnode.cliapi import CLUSTER
from ralnode.core.config.effective import load as load_config
from ralnode.core.plugins.finder import Where
from ralnode.core.plugins.host import load as load_plugins
from ralnode.core.plugins.roles import DEFAULTS
from ralnode.manual.pages import read_index
from ralnode.manual.topics import INDEX, page_files

PAGES = sorted(
    [ROOT / "README.md", ROOT / ".github/CONTRIBUTING.md"]
    + [page for top in ("ralnode", "plugins", "packaging", "sources", "tests") for page in (ROOT / top).rglob("*.md")]
)
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```", re.DOTALL | re.MULTILINE)
each_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))


def prose(page):
    return BLOCK.sub("", page.read_text())


def blocks(page, *languages):
    return [text for language, text in BLOCK.findall(page.read_text()) if language in languages]


def prompted_lines(page):
    """Return what is typed after the prompts of a page's transcripts, which may name a machine."""
    return re.findall(r"^[a-z]*\$ (.*)", "".join(blocks(page, "console")).replace("\\\n", " "), re.MULTILINE)


def anchors(page):
    """Return the ids that GitHub gives to the headings."""
    headings = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.needs_plugin("watch", "install", "import", "backup", "doctor", "offsite", "smb")
def test_the_references_are_up_to_date(tmp_path):
    subprocess.run([sys.executable, ROOT / "packaging/generate/make_reference.py", tmp_path], check=True)
    assert {page.stem for page in tmp_path.iterdir()} == {"api", "commands", "metrics", "settings"}
    for page in tmp_path.iterdir():
        assert (DOCS / page.name).read_text() == page.read_text(), (
            "run: .venv/bin/python packaging/generate/make_reference.py"
        )


def test_every_row_of_the_api_reference_has_a_description():
    rows = re.findall(r"^\| .*", prose(DOCS / "api.md"), re.MULTILINE)
    assert rows
    assert [row for row in rows if re.search(r"\| *\|$", row)] == [], "give each of these fields a docstring"


def test_the_index_lists_every_page():
    assert sorted([INDEX, *(row.topic for row in read_index())]) == sorted(page_files())


@pytest.mark.needs_plugin("watch", "install", "import", "backup", "doctor", "offsite", "smb")
def test_the_architecture_page_names_only_files_that_exist():
    paths = re.findall(r"`([\w/]+(?:\.py|/))`", prose(DOCS / "architecture.md") + prose(DOCS / "reasons.md"))
    assert paths
    assert [path for path in paths if not (ROOT / path).exists() and not (ROOT / "ralnode" / path).exists()] == []


@each_page
def test_links_and_anchors_resolve(page):
    for link in re.findall(r'(?:\]\(|src=")(?!https?:)([^)"]+)', re.sub("`.*?`", "", prose(page))):
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        assert target.exists(), link
        assert not anchor or anchor in anchors(target), link


def command_lines(page):
    """Yield the words of each `ralnode` command in a page's shell blocks and inline code."""
    lines = [line for block in blocks(page, "sh") for line in block.splitlines()] + prompted_lines(page)
    for line in lines + re.findall("`([^`]+)`", prose(page)):
        for found in re.findall(r"(?:^|sudo |[$&|] |\(|dist/|\./)ralnode ([a-z][^#|&)]*)", " ".join(line.split())):
            yield found.split()


@pytest.mark.needs_plugin("watch", "install", "import", "backup", "doctor", "offsite", "smb")
@each_page
def test_commands_and_their_options_exist(page, whole_command_line):
    for words in command_lines(page):
        assert unknown_words(whole_command_line, words) == [], words


def typed_arguments(page):
    """Yield the arguments of each `ralnode` command in a page's shell blocks, as a shell splits them."""
    lines = [line for block in blocks(page, "sh") for line in block.replace("\\\n", " ").splitlines()]
    for line in lines + prompted_lines(page):
        shell = shlex.shlex(line, posix=True, punctuation_chars=True)
        shell.whitespace_split = True
        for _, group in groupby(shell, lambda word: set(word) <= set("();<>|&")):
            words = list(dropwhile(lambda word: word in ("sudo", "env") or "=" in word, group))
            if words and words[0].rpartition("/")[2] == "ralnode":
                yield words[1:]


def parse(command, arguments):
    """Take a command line apart as the program does, without running it."""
    line = split_line(arguments)
    context = command.make_context("ralnode", list(line.options) or ["--debug"])
    words = list(line.rest)
    while words and words[0] in getattr(command, "commands", {}):
        command = command.commands[words.pop(0)]
    assert not (words and hasattr(command, "commands") and not words[0].startswith("-")), f"no command {words[0]}"
    with suppress(typer.Exit):  # how --help ends
        command.make_context("ralnode", words, parent=context)


@pytest.mark.needs_plugin("watch", "install", "import", "backup", "doctor", "offsite", "smb")
@each_page
def test_command_lines_to_copy_parse(page, whole_command_line):
    for arguments in typed_arguments(page):
        print("ralnode", *arguments)
        parse(whole_command_line, arguments)


@pytest.mark.parametrize(
    ("line", "error"),
    [("mv a", "(?i)missing"), ("add a --copies many", "valid int"), ("watch dance", "dance"), ("verify a b", "a b")],
)
def test_a_wrong_command_line_does_not_parse(line, error, whole_command_line):
    with pytest.raises(Exception, match=error):
        parse(whole_command_line, line.split())


@pytest.mark.parametrize(
    "page", [ROOT / "README.md", *sorted({*DOCS.rglob("*.md")} - {DOCS / "glossary.md"})], ids=lambda page: page.name
)
def test_the_manual_and_the_help_say_pool(page):
    """commands.md has every help text. Names of files and classes, as in `cluster.secret`, are no prose.

    The glossary is left out, because it maps the code's word to the users' word."""
    assert re.findall(r"(?i).*(?<![/.\w])clusters?(?![-/.]?\w).*", page.read_text()) == []


def test_webdav_is_not_called_a_network_drive():
    """That word means SMB. "Map network drive" is a menu of Windows."""
    plugin = ROOT / "plugins/gateways/ralnode_gateway_webdav"
    texts = [path.read_text() for path in (DOCS / "webdav.md", *plugin.glob("*.py"))]
    settings = (DOCS / "settings.md").read_text()
    texts.append(settings.partition("## [gateway.webdav]")[2].partition("\n## ")[0])
    for page in DOCS.rglob("*.md"):
        texts.extend(re.findall(r"\[([^]]*)\]\([./]*webdav\.md", page.read_text()))
    assert re.findall(r"(?i).*(?<!map )network\s+drive.*", "\n".join(texts)) == []


def test_the_help_lists_commands_under_pool_and_offers_key_for_token(capsys):
    assert main(["--help"]) == 0
    shown = capsys.readouterr().out
    assert re.search(r"^ +key ", shown, re.MULTILINE) and not re.search("(?i)token|cluster", shown)
    assert CLUSTER == "Pool"


@pytest.fixture(scope="module")
def whole_command_line():
    return load_all_commands()


EXAMPLES = [
    text for page in PAGES for text in blocks(page, "toml") if not text.startswith(("[project", "[service.freshness]"))
]
SHIPPED = (ROOT / "packaging/ralnode.toml").read_text()


@pytest.mark.parametrize("text", EXAMPLES, ids=lambda text: text.split("\n")[0])
def test_configuration_examples_load(text, tmp_path):
    (tmp_path / "ralnode.toml").write_text(text)
    environ = {"HOME": str(tmp_path)}
    config = load_config(environ, path=tmp_path / "ralnode.toml")
    options = {(each.role, each.provider.name): each.provider.options for each in load_plugins(Where(environ)).offers}
    assert config.warnings == ()
    for role, tables in config.tables.items():
        for name in tables:
            config.provider_options(role, name, options[role, name])


def test_no_list_of_gateways_to_copy_turns_a_default_one_off():
    lists = re.findall(r"gateway = (\[.*?\])", "\n".join([SHIPPED, *EXAMPLES]))
    assert len(lists) >= 3
    assert [each for each in lists if not set(DEFAULTS["gateway"]) <= set(json.loads(each))] == []


def test_the_shipped_configuration_shows_the_default_plugins():
    use = tomllib.loads(re.sub(r"^#(?=\w+ = )", "", SHIPPED, flags=re.MULTILINE))["use"]
    assert {role: (names,) if isinstance(names, str) else tuple(names) for role, names in use.items()} == DEFAULTS


@pytest.fixture(scope="module")
def nas():
    with Pool() as pool:
        yield pool.machine("nas", gateway="s3").start()


def run_recipe(name, machine, **words):
    """Run a recipe in one shell, in the machine's folder, and return what it prints."""
    program = shlex.join([*machine.program, "--config", str(machine.config), "--socket", str(machine.socket)])
    script = "\n".join([f'ralnode() {{ {program} "$@"; }}', *recipe(name)]).replace(":9080", f":{machine.ports.page}")
    script = filled(script, **words)
    environ = {"HOME": str(machine.folder), "PATH": os.environ["PATH"]}
    done = subprocess.run(
        ["sh", "-exc", script],
        cwd=machine.folder,
        env=environ,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.slow
def test_the_everyday_recipe_brings_a_moved_and_deleted_file_back(nas):
    write_tree(nas.folder, {"photos/2026/beach.jpg": b"sand"})
    run_recipe("everyday", nas)
    assert (nas.folder / "beach.jpg").read_bytes() == b"sand"


@pytest.mark.slow
@pytest.mark.skipif(not (shutil.which("curl") and shutil.which("jq")), reason="needs curl and jq")
def test_the_api_recipe_uploads_and_lists_a_file(nas):
    write_tree(nas.folder, {"notes.txt": b"milk"})
    assert '"entries"' in run_recipe("api", nas)
    assert nas.read("inbox") == {"notes.txt": b"milk"}


@pytest.mark.slow
def test_the_settings_recipe_leaves_three_copies_and_no_quota(nas):
    write_tree(nas.folder, {"photos/2026/dune.jpg": b"grass"})
    nas.run("add", "photos")
    run_recipe("settings", nas)
    photos, backups = (
        nas.client.command("show", {"path": path})["settings"]["policy"] for path in ("photos/2026", "backups")
    )
    assert (photos["copies"], photos["keep_seconds"]) == (3, 365 * 86400)
    assert (backups["keep_seconds"], backups["quota_bytes"]) == (7 * 86400, 0)


@pytest.mark.slow
def test_the_recipes_restore_a_folder_delete_for_good_and_verify(nas):
    write_tree(nas.folder, {"docs/plan.txt": b"first", "old.iso": b"disc", "snapshot": b"pack"})
    nas.run("add", "docs", "old.iso")
    nas.run("add", "snapshot", "--to", "backups")
    then = datetime.now(UTC).isoformat()
    write_tree(nas.folder, {"docs/plan.txt": b"second", "docs/later.txt": b"new"})
    nas.run("add", "docs")
    run_recipe("restore", nas, **{"7d": then})
    assert nas.read("docs") == {"plan.txt": b"first"}
    assert "later.txt" in json.dumps(nas.json("ls", "--deleted"))
    run_recipe("for good", nas, rm="rm --yes")
    assert not re.search(r"later\.txt|old\.iso", json.dumps([nas.json("ls", "--deleted"), nas.json("ls")]))
    run_recipe("verify", nas)


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("rclone"), reason="needs rclone")
def test_the_rclone_recipe_copies_a_folder_over_s3(nas):
    write_tree(nas.folder, {"Photos/cat.jpg": b"fur"})
    secret = nas.json("key", "add", "rclone", "--scope", "write")["secret"]
    wait_for(lambda: is_open(nas.gateway_url))
    run_recipe("rclone s3", nas, NAS__9070=nas.gateway_url.removeprefix("http://"), SECRET=secret)
    assert nas.read("photos/laptop") == {"cat.jpg": b"fur"}


def test_the_manual_that_users_are_led_through_stays_short():
    pages = [DOCS / "README.md"]
    for row in read_index():
        is_led_through = row.group not in ("Exact rules", "For look-up, and for programmers")
        if is_led_through and row.topic != "performance":
            pages.append(page_files()[row.topic])
    assert len(pages) > 30
    assert sum(len(page.read_text().split()) for page in pages) <= 30_000, "move exact rules to rules/"


def test_no_help_text_mentions_a_release():
    assert re.findall(r".*(?<![.\d])0\.\d+\.0(?![.]?\d).*", (DOCS / "commands.md").read_text()) == []
