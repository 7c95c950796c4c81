"""The tree of exceptions that ralnode and its plugins raise. Each class carries an exit code from sysexits.h, on which
the systemd unit relies.

A message says what was being done, to which thing, what was found, what to do, and whether anything was changed. A
`PeerError` is another machine's fault and never ends the node. A `LocalError` is this machine's fault.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager

_OUTCOME = re.compile(r"\. Nothing was \w+")
"""The sentence that says what was changed. Plugins and peers give a message as one text, so it is found only here."""
_COMMAND_MENTION = re.compile(r" \(`?(?:ralnode |--)[a-z][^()]*\)| with `ralnode [^`]*`")
"""A command or option that only adds to a sentence, as in "raise the capacity (ralnode capacity)"."""
_COMMAND_ADVICE = re.compile(
    r"(?:[.;]|,(?= (?:or|and) )) (?=(?:(?!, (?:or|and) )[^.;])*?(?:(?:: |`)ralnode | --)[a-z])"
)
"""The start of a sentence or clause that recommends a command or option. Such advice stands at the end of a message."""


class RalnodeError(Exception):
    """Base of every error a user may see as one line."""

    exit_code = 1
    parameter = ""
    """The parameter of the request that has to change, if that is known. A form shows the error beside that field."""

    @property
    def failure(self) -> str:
        """The part of the message that says what has failed, without the outcome and the advice that follow it."""
        return _OUTCOME.split(str(self))[0]

    @property
    def without_outcome(self) -> str:
        """The message without its "Nothing was changed", which is untrue for a caller that has done a part of its work."""
        return _OUTCOME.sub("", str(self))


@contextmanager
def concerning(parameter: str) -> Iterator[None]:
    """Name the `parameter` of each error that a block or a decorated function raises, unless it has one."""
    try:
        yield
    except RalnodeError as error:
        error.parameter = error.parameter or parameter
        raise


def without_commands(message: str) -> str:
    """Return a message without its advice to run a command, for readers who have no command line."""
    start = message.rfind(". Nothing was ")  # a file's name, which comes before, may look like advice
    if start < 0:
        if "ralnode " not in message:
            return message
        start = 0
    advice = _COMMAND_MENTION.sub("", message[start:])
    return message[:start] + _COMMAND_ADVICE.split(advice)[0]


def for_people[E: RalnodeError](error: E) -> E:
    """Return a copy of an error whose message recommends no command."""
    copy = type(error).__new__(type(error), without_commands(str(error)))  # the constructors differ
    copy.__dict__.update(error.__dict__)
    return copy


class UsageError(RalnodeError):
    """The command line or a request is wrong; nothing was changed."""

    exit_code = 64


class BadNameError(UsageError):
    """A name is not allowed for a file or folder."""


class NotFoundError(RalnodeError):
    """A source, block, node or path does not exist in this cluster."""

    exit_code = 66
    present_path = ""
    """The path to which a missing file or folder has moved. The message omits it, since not everybody may learn it."""


class UnavailableError(RalnodeError):
    """Something needed cannot be reached now (no node running, no live holder); trying later may work."""

    exit_code = 69


class LocalError(RalnodeError):
    """This machine's disk or network has failed."""

    exit_code = 74


class StorageError(LocalError):
    """The block store cannot do what was asked."""


class StorageFullError(StorageError):
    """A write would exceed a quota or use the disk space that must stay free. Nothing was stored, and the node
    runs on.
    """


class RefusedError(RalnodeError):
    """A valid request is forbidden by access rights or a safety rule; nothing was changed."""

    exit_code = 77


class OccupiedError(RefusedError):
    """A file is where a folder is needed, or the reverse."""


class NotEmptyError(RefusedError):
    """A folder that has to be empty is not."""


class ChangedError(RefusedError):
    """A precondition failed: the path does not hold what the caller expects."""


class ConfigError(RalnodeError):
    """The configuration is wrong; restarting does not help."""

    exit_code = 78


class PluginError(ConfigError):
    """A plugin cannot be loaded, chosen or built."""


class PeerError(RalnodeError):
    """A peer sent bad bytes, broke the protocol or went away. The request ends, and the failure is counted."""

    exit_code = 69


class BadBlockError(PeerError):
    """A block's bytes do not hash to its CID. Such a block is never stored or served."""
