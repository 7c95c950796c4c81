"""`killed_start.py N ARGUMENTS…` runs ralnode, and kills it before its Nth commit or sync. Exits 0 once it is ready."""

import itertools
import os
import signal
import sqlite3
import sys

from ralnode.cli.main import main
from ralnode.core.process.sd_notify import Notifier

last, steps = int(sys.argv.pop(1)), itertools.count(1)
connect, fsync = sqlite3.connect, os.fsync


def step():
    if next(steps) == last:
        os.kill(os.getpid(), signal.SIGKILL)


def traced(*arguments, **options):
    connection = connect(*arguments, **options)
    connection.set_trace_callback(lambda statement: statement.startswith("COMMIT") and step())
    return connection


sqlite3.connect = traced
os.fsync = lambda descriptor: step() or fsync(descriptor)
Notifier.ready = lambda _self: os._exit(0)
sys.exit(main())
