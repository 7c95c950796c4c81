"""Sets ACLs as `watch add` of release 0.2.0 did, so that their removal can be tested."""

import os
import stat

from ralnode.localfs.posix_acl import ACCESS, DEFAULT, GROUP, MASK, NAMED_USER, OTHER, OWNER, read_acl, write_acl


def grant_tree(folder, uid):
    for path in (folder, *folder.rglob("*")):
        if path.is_dir():
            grant(path, DEFAULT, uid, os.R_OK | os.X_OK)
            grant(path, ACCESS, uid, os.R_OK | os.X_OK)
        elif not path.stat().st_mode & stat.S_IROTH:
            grant(path, ACCESS, uid, os.R_OK)


def grant(path, kind, uid, rights):
    mode = path.stat().st_mode
    if kind == DEFAULT and mode & (stat.S_IWOTH | stat.S_ISVTX):
        mode &= ~0o022
    group = read_acl(path, ACCESS).get(GROUP, 7) & mode >> 3
    acl = read_acl(path, kind) or {OWNER: mode >> 6 & 7, GROUP: group, OTHER: mode & 7}
    mask = acl.get(MASK, acl[GROUP])
    acl = {key: each if key in (OWNER, OTHER) else each & mask for key, each in acl.items()}
    write_acl(path, kind, acl | {(NAMED_USER, uid): acl.get((NAMED_USER, uid), 0) | rights, MASK: mask | rights})
