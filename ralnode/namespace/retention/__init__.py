"""The rules that decide how long deleted files and old versions stay. Nothing else destroys a version unasked.

1. An ended row is kept for the `keep` setting of its path (expiry.py; eviction.py for a `keep` below a day).
2. A `keep` that a user has set is a guarantee. Rules 3 to 7 do not apply under it (thinning.py).
3. Of the versions that a gateway replaced on one UTC day, those between the first and the latest are *intermediate*.
   An intermediate version is kept for one day (thinning.py).
4. A closed version of a mount gets its full time if it is the path's first with content, the first replaced on its day,
   the last before a deletion, was current for an hour, or has come from elsewhere with an old date. So does a version
   whose time is doubtful. Every other replaced version becomes intermediate. Of the closed ones, the latest ten and each
   hour's first keep their content. The rest lose it as soon as they are not held (mount_versions.py).
5. A rename in a mount replaces a version in the sense of rule 4 only if it is a *save*: the renamed file was created
   after that version got its name, or that version is the file's previous backup (saves.py). A name that lasts less than
   a minute is *temporary*. The history of a save through such a name stays at the lasting name (mount_history.py).
6. A file that a mount creates and deletes within a minute is kept for one day, unless it was renamed or has an old date.
   If it is empty, it is not kept at all (mount_history.py).
7. Trash that is older than a week may be evicted to make room. An intermediate version may be evicted earlier, to make
   room for the same file (eviction.py).
8. A replaced row is *held* until a later version has its replicas, or the file is deleted. This overrides the rules
   above. A mount's versions that lack their own replicas may be released sooner (holds.py).

A version that is thinned out or evicted becomes a blank row, which stays for at least a day, so that every node hears
of the change. Neither advances the trash date, which is the pool-wide date up to which rows have expired.

`WriteBatch`, the mount and files/write/trash.py apply these rules. model/encodings.py explains how holds and intermediate
versions are stored, and model/mount_marks.py defines open and closed versions.
"""
