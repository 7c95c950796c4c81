"""The parameters and the answer of the command `uploads`. The command line imports them without the node."""

from __future__ import annotations

from ralnode._value_class import value_class
from ralnode.api.finding import UnfinishedUpload


@value_class
class UploadsParams:
    """Asks for the unfinished uploads at or below a path; an empty path means all."""

    path: str = ""
    end: bool = False
    """End them, and answer with those that were ended."""
    only_here: bool = False
    """Do not pass the command on to the other machines."""


@value_class
class UploadsAnswer:
    uploads: tuple[UnfinishedUpload, ...] = ()
    unanswered: tuple[str, ...] = ()
    """The machines that were asked and did not answer."""
