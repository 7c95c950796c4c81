"""Real programs that make hard links work on a mount with `--hard-links copy`."""

import os
import shutil
import subprocess

import pytest
from mounting.clients import MIB, contents
from mounting.mounts import Mount, describe_tree, differences, needs_fuse
from pools.spawned_pool import Pool
from waits import LIMIT_SECONDS

pytestmark = [pytest.mark.slow, needs_fuse]
BORG = "borg init -e none ~/repo; (cd ~; borg create repo::one tree); borg extract ~/repo::one"
RESTIC = (
    "export RESTIC_PASSWORD=x RESTIC_REPOSITORY=$HOME/repo; restic init; (cd ~; restic backup tree);"
    "restic restore latest --target ."
)


def needs(program, package):
    return pytest.mark.skipif(
        not shutil.which(program), reason=f"{program} is not installed: apt-get install {package}"
    )


@pytest.fixture(scope="module")
def mount():
    with Pool() as pool, Mount(pool.machine("solo").start(), "--hard-links", "copy") as mount:
        yield mount


@pytest.fixture
def folder(mount, tmp_path):
    (mount / tmp_path.name).mkdir()
    return mount / tmp_path.name


def run(script, folder, home):
    environment = {"PATH": os.environ["PATH"], "HOME": str(home), "GIT_CONFIG_NOSYSTEM": "1"}
    done = subprocess.run(
        ["sh", "-ec", script], cwd=folder, env=environment, capture_output=True, text=True, timeout=2 * LIMIT_SECONDS
    )
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize(
    "script",
    [
        pytest.param("cp -a ~/tree .", id="cp"),
        pytest.param("tar -C ~ --format=posix -c tree | tar -xp", id="tar"),
        pytest.param("rsync -aH ~/tree .", id="rsync", marks=needs("rsync", "rsync")),
        pytest.param(BORG, id="borg", marks=[pytest.mark.release, needs("borg", "borgbackup")]),
        pytest.param(RESTIC, id="restic", marks=[pytest.mark.release, needs("restic", "restic")]),
    ],
)
def test_a_program_brings_in_a_tree_with_links(script, folder, tmp_path):
    tree = tmp_path / "tree"
    (tree / "library").mkdir(parents=True)
    for name, size_bytes in {"film": 2 * MIB, "note": 10, "empty": 0}.items():
        (tree / name).write_bytes(os.urandom(size_bytes))
        (tree / name).chmod(0o640)
        os.link(tree / name, tree / "library" / name)
        os.link(tree / name, tree / f"{name} again")
    for path in tree.iterdir():
        os.utime(path, (1_700_000_000, 1_700_000_000))
    run(script, folder, tmp_path)
    assert not differences(describe_tree(folder / "tree"), describe_tree(tree))


@needs("git", "git")
@pytest.mark.release(reason="CI tests the links themselves in test_hard_links.py")
def test_a_local_git_clone_links_its_objects(folder, tmp_path):
    script = """
        git init -q -b main one; echo text > one/file; git -C one add file
        git -C one -c user.name=t -c user.email=t@example.org commit -qm first
        git clone -q --local one two; git -C one gc -q; git clone -q --local one three
        rm -rf one; git -C two fsck; git -C three fsck
    """
    run(script, folder, tmp_path)
    assert (folder / "two/file").read_text() == (folder / "three/file").read_text() == "text\n"


@pytest.mark.release
@needs("rsnapshot", "rsnapshot")
@pytest.mark.parametrize("setting", ["cmd_cp /bin/cp", "link_dest 1", "link_dest 0"])
def test_rsnapshot_keeps_four_nights(setting, mount, folder, tmp_path):
    source = tmp_path / "source"
    source.mkdir()
    (source / "film").write_bytes(os.urandom(2 * MIB))
    (source / "latest").symlink_to("diary")
    lines = ["config_version 1.2", f"snapshot_root {folder}/", f"cmd_rsync {shutil.which('rsync')}", setting]
    lines += ["retain daily 4", f"backup {source}/ host/", ""]
    (tmp_path / "conf").write_text("\n".join(lines).replace(" ", "\t"))
    nights = []
    for night in range(1, 6):
        (source / "diary").write_text("line\n" * night)
        (source / f"only {night}").write_text(str(night))
        (source / f"only {night - 1}").unlink(missing_ok=True)
        run("rsnapshot -c ~/conf daily", tmp_path, tmp_path)
        nights.insert(0, contents(source))
    mount.stop()
    mount.start()
    assert [contents(each / f"host{source}") for each in sorted(folder.iterdir())] == nights[:4]
