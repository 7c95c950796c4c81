"""A whole search of a table of names, step by step as a node does it."""

from ralnode.names.looking import ReadTransaction
from ralnode.names.patterns import Pattern
from ralnode.names.views import view_of
from ralnode.names.walking import Walk, find_step


def find_names(looking: ReadTransaction, folder: str, words: str, limit: int, time_ms: int | None = None) -> list[str]:
    found, place = list[str](), ""
    while len(found) < limit:
        more, place = find_step(view_of(looking, time_ms), Walk(folder, place), Pattern(words), limit - len(found))
        found += [each.path for each in more]
        if not place:
            break
    return found
