"""`halting_start.py ARGUMENTS…` runs ralnode, and stops it with SIGSTOP before each commit and each sync.

While the process is stopped, its files are exactly what a kill at that moment would leave. It exits with 0 once it is ready.
"""

import os
import signal
import sqlite3
import sys

from ralnode.cli.main import main
from ralnode.core.process.sd_notify import Notifier

connect, fsync = sqlite3.connect, os.fsync


def halt():
    signal.raise_signal(signal.SIGSTOP)  # unlike os.kill, this never lets the calling thread run on


def traced(*arguments, **options):
    connection = connect(*arguments, **options)
    connection.set_trace_callback(lambda statement: statement.startswith("COMMIT") and halt())
    return connection


sqlite3.connect = traced
os.fsync = lambda descriptor: halt() or fsync(descriptor)
Notifier.ready = lambda _self: os._exit(0)
sys.exit(main())
