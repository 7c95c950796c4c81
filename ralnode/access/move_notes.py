"""Puts the effects of moves (namespace/renames/rights.py) into sentences, which the command line and the page show as they are."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from ralnode.api.access import User
from ralnode.namespace.model.shared_links import SharedLink
from ralnode.namespace.renames.rights import Grantee, Level, MoveEffect
from ralnode.util.phrases import join_words

_PATHS_SHOWN: Final = 3
_CHANGES: Final = {
    (Level.NONE, Level.READ): "will be able to read {}",
    (Level.NONE, Level.WRITE): "will be able to read and change {}",
    (Level.READ, Level.WRITE): "will also be able to change {}",
    (Level.WRITE, Level.READ): "will no longer be able to change {}",
}
_LOSS: Final = "will lose access to {}"


def describe_moves(
    effects: Sequence[MoveEffect],
    ending_links: Sequence[SharedLink],
    user: User | None = None,
    *,
    is_erased: bool = False,
) -> tuple[str, ...]:
    """Return sentences on how some moves affect access, history and links. Most moves need none.

    A `user` who is no admin is told only of their own links, and of those who lose files. They learn the names of users,
    but not those of keys and shares.
    """
    notes = [note for effect in effects for note in _describe_rights(effect, is_discreet=bool(user))]
    if user is None:
        notes += _describe_changes(effects)
    if is_erased:
        notes.append(f"The history of {_paths([each.old for each in effects])} is erased with this move.")
    elif exposed := [each for each in effects if each.history_readers]:
        readers = _names((reader for each in exposed for reader in each.history_readers), is_discreet=bool(user))
        paths = _paths([each.old for each in exposed])
        advice = " An admin can erase that history." if user else ""
        notes.append(f"The history of {paths} stays behind, with today's content. {readers} can still read it.{advice}")
    for link in ending_links:
        if not user or link.owner_id == user.id:
            notes.append(f"The link {link.id} to {link.path} ends.")
    return tuple(notes)


def _describe_rights(effect: MoveEffect, *, is_discreet: bool) -> Iterator[str]:
    if effect.obstacle:
        yield f"The rights on {effect.old} do not follow it, because {effect.obstacle}."
    if effect.takes_rights and effect.changes:
        staying = _names((each.grantee for each in effect.changes), is_discreet=is_discreet)
        yield f"{staying} will not follow {effect.old} to its new name, unless an admin renames it."
    if not effect.followers:
        return
    yield f"{_names(effect.followers)} will have the same access under the name {effect.new}."
    if devices := [each for each in effect.followers if each.kind != "share"]:  # a share keeps its name
        yield f"{_names(devices)} will need the new path on every device that has saved the old one."


def _describe_changes(effects: Sequence[MoveEffect]) -> list[str]:
    """Return one sentence for each group of grantees with the same gain or loss."""
    paths: defaultdict[tuple[Grantee, str], list[str]] = defaultdict(list)
    for change in (change for effect in effects for change in effect.changes):
        paths[change.grantee, _CHANGES.get((change.before, change.after), _LOSS)].append(change.path)
    groups: defaultdict[str, list[Grantee]] = defaultdict(list)
    for (grantee, template), changed in paths.items():
        groups[template.format(_paths(changed))].append(grantee)
    return [f"{_names(grantees)} {predicate}." for predicate, grantees in groups.items()]


def _names(grantees: Iterable[Grantee], *, is_discreet: bool = False) -> str:
    """Return the subject of a sentence, such as "The users kid and teen and the key phone"."""
    unique, phrases = dict.fromkeys(grantees), []
    for kind, noun in (("user", "user"), ("key", "key"), ("share", "SMB share")):
        names = [each.name for each in unique if each.kind == kind]
        if names and is_discreet and kind != "user":
            phrases.append(f"the folder's {noun}s")
        elif names:
            phrases.append(f"the {noun}{'s' * (len(names) > 1)} {join_words(names)}")
    return "T" + join_words(phrases)[1:]


def _paths(paths: Sequence[str]) -> str:
    more = [f"{len(paths) - _PATHS_SHOWN:,} more"] if len(paths) > _PATHS_SHOWN else []
    return join_words([*paths[:_PATHS_SHOWN], *more])
