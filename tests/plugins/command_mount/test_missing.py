"""A mount is not taken for a local folder, and a missing folder is not taken for an empty one."""

import subprocess

import pytest
from mounts import Mount, needs_fuse
from releases import Pool

pytestmark = [pytest.mark.slow, needs_fuse]


@pytest.fixture(scope="module")
def machine():
    with Pool() as pool:
        yield pool.machine("attic").start()


def test_add_leaves_a_mount_of_the_pool_out_and_says_so(machine):
    def add(*arguments):
        return subprocess.run(**machine.invocation("add", *arguments), capture_output=True, text=True)

    (desk := machine.folder / "desk").mkdir()
    with Mount(machine, name="desk/the pool") as mount:
        (mount / "stored").write_text("stored")
        done = add(desk)
        assert [each.name for each in (mount / "desk").iterdir()] == [mount.log.name]
        assert done.returncode == 0 and "may be the pool itself" in done.stderr
        assert add(desk, "--wait", "--copies", "1").returncode == 74, "a script must not go on to delete the folder"
