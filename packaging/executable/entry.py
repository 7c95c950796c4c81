"""Where the frozen executable begins. `multiprocessing` of a plugin's must not run the command line again."""

import fcntl
import os
import runpy
import sys
from contextlib import suppress
from pathlib import Path


def lock_unpacked_folder(folder: Path) -> None:
    """Lock the folder into which a one-file executable has unpacked itself, until this process ends.

    systemd-tmpfiles deletes old files in /tmp, but skips a folder that is locked with flock.
    """
    if not folder.name.startswith("_MEI"):  # an installed program has unpacked nothing
        return
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    with suppress(OSError):  # the command also works on a file system that has no locks
        fcntl.flock(descriptor, fcntl.LOCK_SH)
    held = [descriptor]

    def close_in_child() -> None:
        """Leave the lock to the parent. The reader's child could leave its chroot through an open directory."""
        while held:  # a grandchild has nothing left to close
            os.close(held.pop())

    os.register_at_fork(after_in_child=close_in_child)


def import_from_running_file() -> None:
    """Keep reading Python modules from this process's executable after an upgrade has replaced it.

    PyInstaller opens the executable by its path for each import, and a mount outlives an upgrade.
    """
    archive, running = sys.modules["pyimod02_importers"].pyz_archive, "/proc/self/exe"
    with suppress(OSError):  # /proc may be missing
        if Path(running).samefile(archive._filename):  # it could be an emulator or the dynamic loader
            archive._filename = running


if __name__ == "__main__" and sys.argv[1:2] == ["--thumbnail-worker"]:
    # By its path, so that it loads nothing else of ralnode.
    runpy.run_path(f"{sys._MEIPASS}/ralnode_ui_web/thumbnail_worker.py", run_name="__main__")
elif __name__ == "__main__":
    lock_unpacked_folder(Path(sys._MEIPASS))
    import_from_running_file()

    import multiprocessing

    from ralnode.cli.main import entry
    from ralnode.cli.system import use_host_certificates

    use_host_certificates(os.environ)
    # Plugins of earlier releases rely on fork, the default until Python 3.13. After `set_start_method` here, they could
    # no longer choose another method.
    multiprocessing.context._default_context._default_context = multiprocessing.get_context("fork")
    multiprocessing.freeze_support()
    entry()
