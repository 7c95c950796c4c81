"""Makes the system calls of one program of programs.py, as a process of its own. It imports only the standard library.

It reads a pickled name with arguments, and answers with the result and the text of the error, until its input ends.
"""

import os
import pickle
import sqlite3
import sys
from functools import cache

_connect = cache(sqlite3.connect)


def _transact(path, statement, values):
    with _connect(path) as database:
        database.execute(statement, values)


def _df(path):
    """Return the total and the free bytes."""
    found = os.statvfs(path)
    return found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize


CALLS = {each.__name__: each for each in (os.open, os.write, os.pwrite, os.ftruncate, os.fsync, os.close, os.unlink)}
CALLS |= {"transact": _transact, "df": _df}


def main():
    while sys.stdin.buffer.peek(1):
        name, arguments = pickle.load(sys.stdin.buffer)
        try:
            answer = CALLS[name](*arguments), ""
        except OSError as error:
            answer = None, f"{name}: {error}"
        except sqlite3.Error as error:
            answer = None, f"{error.sqlite_errorname}: {error}"
        pickle.dump(answer, sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
