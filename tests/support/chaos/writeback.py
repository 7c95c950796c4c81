"""Works out what a failed fsync has lost, as on Linux, from the journal that shim_disk.c writes.

Linux marks the pages clean although it could not write them. They can still be read from the page cache, also by a new
process, and the next fsync succeeds. Only when the cache is dropped do the old bytes come back. A page that is written
to again is saved as a whole. A failed fsync of a folder loses nothing in this model.
"""

import struct
from collections import defaultdict

_WRITTEN, _SYNCED, _SYNC_FAILED, _TRUNCATED = range(4)
_HEAD = struct.Struct("5q")
_PAGE_BYTES = 4096


def lost_pages(journal):
    """Return what the disk holds in place of each page that exists only in the cache, by inode and offset."""
    dirty, lost, at = defaultdict(dict), defaultdict(dict), 0
    while at < len(journal):
        kind, inode, offset, size, old_size = _HEAD.unpack_from(journal, at)
        old, at = journal[at + _HEAD.size : at + _HEAD.size + old_size], at + _HEAD.size + old_size
        if kind == _WRITTEN:
            first = offset // _PAGE_BYTES * _PAGE_BYTES
            for page in range(first, offset + size, _PAGE_BYTES):
                cached = old[page - first : page - first + _PAGE_BYTES]
                dirty[inode].setdefault(page, lost[inode].pop(page, cached))
        elif kind == _TRUNCATED:
            for pages in (dirty, lost):
                pages[inode] = {page: data for page, data in pages[inode].items() if page < offset}
        elif kind == _SYNC_FAILED:
            lost[inode] |= dirty.pop(inode, {})
        else:
            dirty.pop(inode, None)
    return {inode: pages for inode, pages in lost.items() if pages}


def drop_cache(journal, folder):
    """Make the files in a folder what they are after a reboot. Return the names of those that have changed."""
    lost, changed = lost_pages(journal), []
    for file in sorted(folder.rglob("*")) if lost else ():
        found = file.stat()
        if found.st_ino in lost:
            changed.append(str(file.relative_to(folder)))
            with file.open("r+b") as opened:
                for page, data in lost[found.st_ino].items():
                    opened.seek(page)
                    opened.write(data.ljust(_PAGE_BYTES, b"\0")[: max(0, found.st_size - page)])
    return changed
