"""The tree of exceptions that ralnode and its plugins raise. Each class carries an exit code from sysexits.h, on which
the systemd unit relies.

A message says what was being done, to which thing, what was found, what to do, and whether anything was changed. A
`PeerError` is another machine's fault and never ends the node. A `LocalError` is this machine's fault.
"""

import re

_OUTCOME = re.compile(r"\. Nothing was \w+")
"""The sentence that says what was changed. Plugins and peers give a message as one text, so it is found only here."""
_COMMAND_ADVICE = re.compile(r"\. (?=[A-Z][^.]*(?:: |[(`])ralnode [a-z])")
"""The start of a sentence that recommends a command. Such sentences stand at the end of a message."""


class RalnodeError(Exception):
    """Base of every error a user may see as one line."""

    exit_code = 1

    @property
    def failure(self) -> str:
        """The part of the message that says what has failed, without the outcome and the advice that follow it."""
        return _OUTCOME.split(str(self))[0]

    @property
    def without_outcome(self) -> str:
        """The message without its "Nothing was changed", which is untrue for a caller that has done a part of its work."""
        return _OUTCOME.sub("", str(self))

    @property
    def without_command_advice(self) -> str:
        """The message without its closing advice to run a command, for readers who have no command line."""
        text = str(self)
        advice = _COMMAND_ADVICE.search(text, max(0, text.rfind("Nothing was ")))  # a file's name may look like advice
        return text[: advice.start()] if advice else text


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
