"""Reads the transcripts of the guide, compares them with real output, and writes real output into them.

In a `console` block, a line `nas$ COMMAND` is typed on the machine `nas`, and the lines after it are its output. A last
line `[...]` stands for the rest of an output. Comments, which readers do not see, say the rest:

    <!-- meanwhile on nas attic: COMMAND -->   sets the scene
    <!-- wait on nas: COMMAND -->              is repeated until it succeeds
    <!-- save on nas: FILE -->                 saves the next block as that file
    <!-- exit: 1 -->                           is the exit code of the next block's last command; all others must succeed
    <!-- not run: REASON -->                   excuses the next block, which must be an `sh` block and so has no output
"""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

GUIDE = Path(__file__).parents[3] / "ralnode/docs/guide"
OMITTED = "[...]\n"

_PART = re.compile(
    r"^<!-- (?P<scene>meanwhile|wait) on (?P<machines>[a-z ]+): (?P<command>.+) -->$"
    r"|^(?:<!-- (?:save on (?P<savers>[a-z ]+): (?P<file>\S+)|exit: (?P<exit>\d+)|not run: (?P<reason>\w.+)) -->\n)?"
    r"```(?P<language>\w*)\n(?P<body>(?s:.*?))^```$"
    r"|(?:<!--|```|~~~|^    ).*",
    re.MULTILINE,
)
_PROMPT = re.compile(r"^([a-z]+)\$ ((?:.*\\\n)*.*)\n", re.MULTILINE)

_SIZE = r"[\d.]+ (?:[kKMGT]i?)?B"
_VOLATILE = [
    (r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::[\d.]+)?Z?", "<time>"),
    (r"\b[\d.]+ (?:ms|s)\b|\b\d+ min(?= ago)|(?<=offline for )\d+ min|(?<=\) in )\d+:\d\d", "<duration>"),
    (r"\bral1\w+|\b12D3Koo\w+|\b[0-9a-f]{10,16}\b|\b[a-z2-7]{32}\b|(?<=snapshot )[0-9a-f]{8}\b", "<id>"),
    # A table has its columns of traffic, and their caption, only while data moves.
    (rf"{_SIZE}/s|[\w.]+ kb/s|Another machine's IN and OUT are its traffic with this one\.|  (?:IN|OUT)\b", ""),
    # The guide's copies add up to about 254.5 MB, so a few bytes decide the rounding.
    (r"25[45] MB(?= of copies)", "<total>"),
    # Any machine may be the first to claim the pool's name.
    (r"holds the name\.|can take over\.", "<candidate>"),
    # `join` reports as soon as one machine has answered.
    (r"(?<=this machine has joined )[^;]+", "<machines>"),
    # A new disk may or may not have met the pool by the time that `disk add` looks.
    (r"already (?=done: put )", ""),
    # Which machine gets a block depends on the machines' random ids.
    (rf"[█▉▊▋▌▍▎▏·]{{10,}} +{_SIZE}|(?<= of \d\.0 TB) +{_SIZE}|(?<=all stored) +{_SIZE}", " <share>"),
    (rf"(?:{_SIZE} (?:are )?still to be copied\s*)+|(?<=checked )\d+ blocks \({_SIZE}\)", "<share> "),
]


@dataclass(frozen=True)
class Step:
    """One command on one machine. `output` and its `span` in the page are None if readers do not see the command."""

    machine: str
    command: str
    output: str | None = None
    span: tuple[int, int] | None = None
    exit_code: int = 0
    is_wait: bool = False


def chapters() -> list[Path]:
    """Return the chapters in the order of the guide's table of contents."""
    names = re.findall(r"^\d+\. \[.*?\]\((.*?)\)", (GUIDE / "README.md").read_text(), re.MULTILINE)
    return [GUIDE / name for name in names]


def read_steps(text: str) -> Iterator[Step]:
    """Yield the steps of a page in order. Raise ValueError for a block or comment that would be passed over."""
    for part in _PART.finditer(text):
        if part["scene"]:
            for machine in part["machines"].split():
                yield Step(machine, part["command"], is_wait=part["scene"] == "wait")
        elif part["file"]:
            for machine in part["savers"].split():
                yield Step(machine, f"printf %s {shlex.quote(part['body'])} >{part['file']}")
        elif part["reason"]:
            if part["language"] != "sh" or _PROMPT.search(part["body"]):
                raise ValueError(f"a block that is not run cannot be a transcript: {part[0]}")
        elif part["language"] == "console" and _PROMPT.match(part["body"]):
            prompts = list(_PROMPT.finditer(text, *part.span("body")))
            ends = [*(prompt.start() for prompt in prompts[1:]), part.end("body")]
            for prompt, end in zip(prompts, ends, strict=True):
                exit_code = int(part["exit"] or 0) if prompt is prompts[-1] else 0
                yield Step(prompt[1], prompt[2], text[prompt.end() : end], (prompt.end(), end), exit_code)
        else:
            raise ValueError(f"this is neither run nor excused: {part[0]}")


def mask(output: str) -> list[str]:
    """Return the lines of an output without what differs from run to run, which includes the widths of columns."""
    for pattern, replacement in _VOLATILE:
        output = re.sub(pattern, replacement, output)
    return [" ".join(line.split()) for line in output.splitlines() if line.strip()]


def matches(shown: str, printed: str) -> bool:
    if not shown.endswith(OMITTED):
        return mask(shown) == mask(printed)
    beginning = mask(shown.removesuffix(OMITTED))
    return mask(printed)[: len(beginning)] == beginning


def record(text: str, printed: list[tuple[Step, str]]) -> str:
    """Return the page with each step's output replaced by what it printed. The steps come in the page's order.

    An output that ends with `[...]` stays as it is if it still matches.
    """
    for step, output in reversed(printed):
        if step.span and not (step.output.endswith(OMITTED) and matches(step.output, output)):
            text = text[: step.span[0]] + output + text[step.span[1] :]
    return text
