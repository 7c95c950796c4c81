"""Where the frozen executable begins. `multiprocessing` of a plugin's must not run the command line again."""

import multiprocessing
import os

from ralnode.cli.main import entry
from ralnode.cli.system import use_host_certificates

if __name__ == "__main__":
    use_host_certificates(os.environ)
    multiprocessing.freeze_support()
    entry()
