"""The command `ralnode uninstall`. It asks for confirmation before data is purged, and carries out the steps of
uninstall_steps.py.
"""

from __future__ import annotations

import os
import platform
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from ralnode.api import RefusedError
from ralnode.cli.context import global_options
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show_json, show_notes
from ralnode.cli.path_arguments import file_path
from ralnode.cli.text import clean
from ralnode.internal.system.layout import Layout
from ralnode_install.command import refuse_without_root
from ralnode_install.plan import carry_out_and_print
from ralnode_install.purge_guard import find_local_nodes, refuse_incomplete_drain
from ralnode_install.purge_warning import Loss, describe_offsite_secrets, find_loss
from ralnode_install.uninstall_steps import check, kept_folders, purged_folders, uninstall_steps


def command(
    ctx: typer.Context,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would be done.")] = False,
    purge_data: Annotated[
        bool, typer.Option("--purge-data", help="Delete the data, identities and configuration too.")
    ] = False,
    confirm: Annotated[
        str | None, typer.Option(metavar="NAME", help="This machine's name, to confirm --purge-data.")
    ] = None,
    root: Annotated[
        Path, typer.Option(metavar="FOLDER", parser=file_path, help="Uninstall from this folder, as in install.")
    ] = Path("/"),
) -> None:
    """Stops the nodes on this machine and removes the program. --purge-data also deletes the nodes' blocks, identities and
    configuration. It first says how many files only this machine has, and asks for the machine's name. The user ralnode
    and the disk key are kept, since other disks may need them.

    \b
    Examples:
      sudo ralnode uninstall
      sudo ralnode uninstall --purge-data
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this removes the service of this machine")
    if not purge_data:
        refuse_given(ctx, "--confirm", because="without --purge-data there is nothing to confirm")
    layout = Layout(root.absolute())
    check(layout)
    if purge_data:
        _warn_and_confirm(layout, confirm, dry_run=dry_run)
    elif not dry_run:
        refuse_without_root("uninstalling")
    kept = kept_folders(layout, purge_data=purge_data)
    is_json = global_options(ctx).json
    reports = carry_out_and_print(uninstall_steps(layout, purge_data=purge_data), dry_run=dry_run, is_json=is_json)
    key_files = [layout.disk_key.resolve()] if os.path.lexists(layout.disk_key) else []
    if is_json:
        show_json({"steps": reports, "stays": [str(each) for each in (*kept, *key_files)]})
        return
    if kept:
        then = "delete it yourself if you want" if purge_data else "ralnode install will use it again"
        typer.echo(f"kept: {clean(', '.join(map(str, kept)))}; {then}")
    for file in key_files:
        typer.echo(f"kept: the disk key in {clean(str(file))}; delete it yourself once no encrypted disk needs it")


def _warn_and_confirm(layout: Layout, confirm: str | None, *, dry_run: bool) -> None:
    """Say on standard error what a purge would destroy. Unless this is a dry run, raise RefusedError if the user does
    not give this machine's name, with --confirm or at a prompt.
    """
    nodes = find_local_nodes(layout)
    refuse_incomplete_drain(nodes)
    if not dry_run:
        refuse_without_root("uninstalling")
    loss = find_loss(layout, nodes)
    folders = ", ".join(map(str, purged_folders(layout)))
    show_notes((f"This deletes {folders} for good.", loss.text, *describe_offsite_secrets(layout)))
    if dry_run:
        return
    name = platform.node()
    if confirm is None and sys.stdin.isatty():
        confirm = _prompt_for_name(name, loss, partial(find_loss, layout, nodes))
    if confirm != name:
        raise RefusedError(
            f"--purge-data deletes data and keys for good. To confirm, type this machine's name ({name}) when asked, or add "
            f"--confirm {name}. Nothing was changed"
        )


def _prompt_for_name(name: str, shown: Loss, find_again: Callable[[], Loss]) -> str:
    """Return the name that the user types. Warn and ask again if the loss has grown beyond the one that was `shown`."""
    while True:
        typed: str = typer.prompt(f"Type this machine's name ({name}) to continue", err=True)
        if typed != name:
            return typed
        loss = find_again()
        if not loss.is_worse_than(shown):
            return typed
        typer.echo(clean(f"That has changed meanwhile. {loss.text}"), err=True)
        shown = loss
