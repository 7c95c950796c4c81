"""Compares the words of a command line that is only written down with the program's commands and options."""

import re

import pytest
import typer

from ralnode.cli.arguments import split_line
from ralnode.cli.assembly import build


def load_all_commands():
    """Return the program's top command, with the commands of all plugins."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("_RALNODE_COMPLETE", "none")  # loads every command
        return typer.main.get_command(build(split_line([])))


def unknown_words(top_command, words):
    """Return those of the words after `ralnode` that stand where a command or an option must, and are neither."""
    command = top_command
    options = {"--help", *_options_of(command)}
    unknown = []
    may_be_command = True
    for word in words:
        subcommands = getattr(command, "commands", {})
        if word == "--":
            break
        if word in subcommands:
            command = subcommands[word]
            options |= _options_of(command)
        elif re.match("--?[a-zA-Z]", word):
            may_be_command = False  # the next word may be the option's value
            if word.partition("=")[0] not in options:
                unknown.append(word)
        elif may_be_command:
            may_be_command = False
            choices = [*subcommands, *_actions_of(command)]
            if choices and word not in choices and re.fullmatch("[a-z-]+", word):
                unknown.append(word)
    return unknown


def _actions_of(command):
    """Return the choices of a command whose first argument looks like `[add NAME | list]`."""
    usage = next((each.metavar for each in command.params if each.param_type_name == "argument"), None)
    return re.findall(r"[\[|] ?([a-z]+)", usage or "")


def _options_of(command):
    return {name for each in command.params for name in (*each.opts, *each.secondary_opts)}
