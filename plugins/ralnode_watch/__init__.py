"""Watched folders: every file that settles on the disk reaches the pool, or is listed as left out.

    events.py  →  scanner.py  →  backlog.py  →  publisher.py  →  reconcile.py
    what moved    what differs   when it's due  its blocks       its name

`session.py` runs these in turn, and `folder.py` starts a new session after each gap.
All of them reach the folder through `files.py`; under the service that leads to `reader/`.
Nothing here writes to a watched folder or deletes a file from the pool.
"""
