"""This package keeps local folders stored in the pool. Every file that stops changing is stored, or is listed as left
out with a reason.

    events.py  →  scanner.py  →  backlog.py  →  publisher.py  →  reconcile.py
    inotify       compares with  waits until    stores the       writes the
    events        file index     files settle   blocks           namespace rows

Read `session.py` first. It runs these stages in turn, and `schedule.py` says when its periodic checks are due.
`folder.py` starts a new session whenever events were lost or the disk has changed.

`registry.py` owns the list of folders. All stages read a folder through `files.py`, which uses `reader/` for a
folder that root has granted to the system service. Nothing here writes to a watched folder, and deleting a local file
does not delete it from the pool. Between batches, `removals.py` finds the files that were removed from the pool, and
`pruning.py` deletes the index entries of files that have left both the disk and the pool.

`target.py` says where the files belong in the pool, and `following.py` catches up after that place was renamed.

`FolderState.verdict` in `model.py` decides for every interface whether a folder is up to date.
"""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import FILES

WATCH = BuiltinCommand(
    "Keep folders of this machine stored in the pool.", "ralnode_watch.command:app", FILES, before="get"
)
