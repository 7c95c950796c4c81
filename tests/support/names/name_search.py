"""A whole search of a table of names, step by step as a node does it."""

from ralnode.namespace.query.paged_walk import Walk, find_step
from ralnode.namespace.query.patterns import Pattern
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.query.views import view_of


def find_names(txn: ReadTransaction, folder: str, words: str, limit: int, time_ms: int | None = None) -> list[str]:
    found, place = list[str](), ""
    while len(found) < limit:
        more, place = find_step(view_of(txn, time_ms), Walk(folder, place), Pattern(words), limit - len(found))
        found += [each.path for each in more]
        if not place:
            break
    return found
