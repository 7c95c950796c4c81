"""Samba's own tests pass on a mount wherever they pass on a local folder, except those that smbtorture.md explains.

With `-s`, each test prints its result, and each group its counts.
"""

import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from harness import release_parts
from mounting.mounts import needs_fuse
from smb.hosts import PASSWORD
from smb.lab import SUITES, USER, samba_tree, smb_lab
from waits import wait_for

pytestmark = [pytest.mark.needs_plugin("smb"), pytest.mark.release, pytest.mark.timeout(3600), needs_fuse]

CACHING_GROUPS = ["smb2.lease.", "smb2.oplock.", "smb2.durable-open.", "smb2.durable-v2-open."]
"""These run only on Time Machine's share, since no other grants leases."""
GROUPS = [
    *("smb2.create.", "smb2.read.", "smb2.rw.", "smb2.rename.", "smb2.dir.", "smb2.lock.", "smb2.sharemode."),
    *("smb2.streams.", "smb2.setinfo", "smb2.getinfo.", "smb2.timestamps.", "smb2.delete-on-close-perms."),
    *("smb2.notify.", "smb2.ioctl.copy_chunk", "smb2.ioctl.sparse", "smb2.fileid.", "vfs.fruit."),
    *CACHING_GROUPS,
]
DURABLE_RETRY_COUNT = 2
"""Some tests of durable handles reconnect without naming their old session, so Samba does not wait for that session's
`close`. A mount commits the file in that call, and on a busy machine loses the race about once in fifty runs.
"""
EXPLANATIONS = Path(__file__).with_name("smbtorture.md").read_text()


@pytest.fixture(scope="module", params=SUITES)
def lab(request):
    """The local files get the execute bit, without which most tests fail there and would prove nothing.

    With inotify, a busy Samba reports some of its own changes twice, also in a local folder, and tests count them.
    """
    more = "fruit:copyfile = yes\nkernel change notify = no"
    with smb_lab(samba_tree(request.param), more=more, local_options={"map archive": "yes"}) as made:
        made.mount.node.ask("large_attributes")
        yield made


def smbtorture(lab, *arguments):
    command = [*lab.prefix, "timeout", "600", "smbtorture", f"--configfile={lab.samba.config}", *arguments]
    options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(command, **options, text=True, errors="replace").stdout


def clear(folder):
    for path in folder.iterdir():
        (shutil.rmtree if path.is_dir() and not path.is_symlink() else Path.unlink)(path)
    return True


def failure_of(lab, name, share):
    """Run one test on an empty share. Return the end of its output unless it passes."""
    folder = lab.local if share.startswith("local-") else lab.mount.path
    wait_for(partial(clear, folder), tolerated=(OSError,))
    server = [f"//127.0.0.1/{share}", f"-p{lab.samba.port}", f"-U{USER}%{PASSWORD}"]
    said = smbtorture(lab, *server, f"--basedir={lab.samba.state}", f"--option=torture:localdir={folder}", name)
    return "" if re.search(r"(?m)^success: ", said) else said[-1000:] or "no output"


def compare(lab, name, shares):
    """Return the mount's `failure_of` on the first kind of share on which the local folder passes, or else None."""
    for share in shares:
        with ThreadPoolExecutor() as threads:
            local, ours = threads.map(partial(failure_of, lab, name), (f"local-{share}", share))
        for _ in range(DURABLE_RETRY_COUNT if name.startswith("smb2.durable") and not local else 0):
            ours = ours and failure_of(lab, name, share)
        print(
            f"{name} on {share}: local {'fails' if local else 'passes'}, mount {'fails' if ours else 'passes'}",
            flush=True,
        )
        if not local:
            return ours
    return None


@pytest.mark.parametrize("group", release_parts.dealt_out(GROUPS, "smbtorture"))
def test_a_mount_passes_what_a_local_folder_passes(lab, group):
    names = [line.rpartition(".")[0] for line in smbtorture(lab, "--list").splitlines() if line.startswith(group)]
    shares = ["backup"] if group in CACHING_GROUPS else ["ordinary", "backup"]
    results = {name: said for name in names if (said := compare(lab, name, shares)) is not None}
    local_count, differences = len(results), {name: said for name, said in results.items() if said}
    print(f"\n{group} has {len(names)} tests; local passes {local_count}; of those the mount fails {list(differences)}")
    assert names and (local_count or group == "smb2.setinfo")  # that test fails in its set-up on any share
    unexplained = [f"{name}: {said}" for name, said in differences.items() if f"`{name}`" not in EXPLANATIONS]
    assert not unexplained, "\n".join(unexplained)
