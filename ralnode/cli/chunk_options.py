"""Defines the typer options that choose which files are read and how they are chunked, for `add`, `cid` and plugins."""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.api import UsageError
from ralnode.dag.errors import DagError
from ralnode.dag.profile import PROFILES, Profile, choose

ProfileName = Annotated[
    str, typer.Option("--profile", metavar="NAME", help=f"How files are split into blocks: {', '.join(PROFILES)}.")
]
ChunkSize = Annotated[str | None, typer.Option(metavar="SIZE", help="Override the profile, e.g. 256KiB.")]
MaxLinks = Annotated[int | None, typer.Option(metavar="N", help="Override the profile.")]
RawLeaves = Annotated[bool | None, typer.Option("--raw-leaves/--no-raw-leaves", help="Override the profile.")]
Hidden = Annotated[bool, typer.Option("--hidden", help="Include hidden files and folders.")]
Exclude = Annotated[
    list[str] | None, typer.Option(metavar="PATTERN", help="Leave out what matches, as in .gitignore; may be repeated.")
]
NoRalignore = Annotated[bool, typer.Option("--no-ralignore", help="Do not obey .ralignore files.")]


def choose_profile(name: str, chunk_size: str | None, max_links: int | None, raw_leaves: bool | None) -> Profile:
    """Return the named profile with these overrides. Raise UsageError for an unknown name or an invalid value."""
    try:
        return choose(name, chunk_size=chunk_size, max_links=max_links, raw_leaves=raw_leaves)
    except DagError as error:
        raise UsageError(str(error)) from error
