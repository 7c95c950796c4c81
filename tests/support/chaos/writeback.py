"""Works out what a failed fsync or a power cut has lost, as on Linux, from the journal that shim_disk.c writes.

Linux marks the pages clean although it could not write them. They can still be read from the page cache, also by a new
process, and the next fsync succeeds. Only when the cache is dropped do the old bytes come back. A page that is written
to again is saved as a whole. A failed fsync of a folder loses nothing in this model.

A power cut also loses every page that was written since its file's last fsync. The names and sizes of files outlast it
in this model; disks/power_cut.py has a real file system for those.
"""

import struct
from collections import defaultdict

_WRITTEN, _SYNCED, _SYNC_FAILED, _TRUNCATED = range(4)
_HEAD = struct.Struct("5q")
_PAGE_BYTES = 4096


def lost_pages(journal, *, is_power_cut=False):
    """Return what the disk holds in place of each page that exists only in the cache, by inode and offset."""
    dirty, lost, at = defaultdict(dict), defaultdict(dict), 0
    while at + _HEAD.size <= len(journal):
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
    if is_power_cut:
        for inode, pages in dirty.items():
            lost[inode] |= pages
    return {inode: pages for inode, pages in lost.items() if pages}


def drop_cache(journal, folder, *, is_power_cut=False):
    """Make the files in a folder what they are after a reboot. Return the names of those that have changed."""
    lost, changed = lost_pages(journal, is_power_cut=is_power_cut), []
    for file in sorted(folder.rglob("*")) if lost else ():
        if file.is_file() and (pages := lost.get(file.stat().st_ino)):
            changed.append(str(file.relative_to(folder)))
            revert(file, pages)
    return changed


def revert(file, pages):
    """Write a file's part of `lost_pages` into that file, or into a copy of it."""
    size_bytes = file.stat().st_size
    with file.open("r+b") as opened:
        for page, data in pages.items():
            opened.seek(page)
            opened.write(data.ljust(_PAGE_BYTES, b"\0")[: max(0, size_bytes - page)])
