"""Lets what belongs to a file or folder follow it when it is renamed or moved.

A row's path never changes, so a move ends the old rows and writes new ones. A folder's move also writes one lasting
*record*, unless the move changes somebody's access. Whatever still has the old path finds the new one through these
records. Without a record, everything stays behind.

Read records.py first. folder_move.py writes a record, once rights.py has judged the move, and links.py takes shared links
along. followed_rows.py finds a folder's history under its earlier names, and versions.py finds a file's. present_names.py
and running_adds.py lead running writers to the new name, through heard_moves.py. late_changes.py does so for a machine
that was away, with late_writes.py, late_deletions.py and late_settings.py. bookmarks.py leads watched folders.
whereabouts.py leads a person from an earlier name to the present one.
"""
