"""Where the frozen executable begins. `multiprocessing` of a plugin's must not run the command line again."""

import os
import runpy
import sys

if __name__ == "__main__" and sys.argv[1:2] == ["--thumbnail-worker"]:
    # By its path, so that it loads nothing else of ralnode.
    runpy.run_path(f"{sys._MEIPASS}/ralnode_ui_web/thumbnail_worker.py", run_name="__main__")
elif __name__ == "__main__":
    import multiprocessing

    from ralnode.cli.main import entry
    from ralnode.cli.system import use_host_certificates

    use_host_certificates(os.environ)
    multiprocessing.freeze_support()
    entry()
