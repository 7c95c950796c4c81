"""The mapping from a request's path to a stored path, where names differ only in their Unicode normalisation (NFC or
NFD).

Clients do not always send a name in the spelling in which it is stored. Lookups therefore accept either spelling, but a
write replaces the other spelling only with evidence that the client meant it. `app.py` resolves every request's path
here.
"""

from __future__ import annotations

from ralnode.api import ProgramKey, Tree
from ralnode.api.filenames import is_equivalent, wants_exact_names
from ralnode_gateway_webdav.call import Call
from ralnode_gateway_webdav.locks import Locks

_MACOS = "WebDAVFS"
"""The start of the User-Agent of macOS, which sends every name decomposed (NFD), however it was listed."""


async def path_to_find(tree: Tree, call: Call, path: str) -> str:
    """Return the stored path of something that a request expects to be there."""
    if wants_exact_names(call.headers.get("user-agent", "")):
        return await _in_stored_folder(tree, call.key, path)
    return await _stored(tree, call.key, path)


async def path_to_write(tree: Tree, locks: Locks, call: Call, path: str) -> str:
    """Return the path that a write goes to. It replaces a file with another spelling only if that file is locked, the
    PUT has If-Match, or the client is macOS.
    """
    found = await _stored(tree, call.key, path)
    if found == path:
        return path
    if found == call.path and call.method == "MOVE":  # renamed to its other spelling
        return await _in_stored_folder(tree, call.key, path)
    is_locked = any(lock.path == found for lock in locks.covering(found))
    is_expected = call.method == "PUT" and "if-match" in call.headers
    if is_locked or is_expected or call.headers.get("user-agent", "").startswith(_MACOS):
        return found
    return await _in_stored_folder(tree, call.key, path)


async def _in_stored_folder(tree: Tree, key: ProgramKey, path: str) -> str:
    """Resolve the spelling of a path's folder, but keep its last name as given."""
    folder, slash, name = _as_in_key(key, path).rpartition("/")
    return await _stored(tree, key, folder) + slash + name


async def _stored(tree: Tree, key: ProgramKey, path: str) -> str:
    """Resolve a path, but never out of the key's folder."""
    path = _as_in_key(key, path)
    found = await tree.resolve(path) if key.allows(path) else path
    return found if key.allows(found) else path


def _as_in_key(key: ProgramKey, path: str) -> str:
    """Spell the key's folder as the key does: no other spelling of it is visible to that key."""
    names = path.split("/")
    for depth, own in enumerate(key.folder.split("/")[: len(names)]):
        if not is_equivalent(own, names[depth]):
            break
        names[depth] = own
    return "/".join(names)
