"""The command `ralnode move-data`, which moves a stopped node to another data folder through relocation.py."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer
from rich.text import Text

from ralnode.api import RefusedError
from ralnode.cli.context import global_options
from ralnode.cli.output import show
from ralnode.cli.path_arguments import local_path
from ralnode.cli.text import clean
from ralnode.identity.fscrypt import is_encrypted, refuse_encrypted_target


def command(
    ctx: typer.Context,
    source: Annotated[
        Path, typer.Argument(metavar="FROM", parser=local_path, help="The data folder of a stopped node.")
    ],
    target: Annotated[Path, typer.Argument(metavar="TO", parser=local_path, help="A new or empty folder.")],
    no_encrypt: Annotated[
        bool, typer.Option("--no-encrypt", help="Let an encrypted node move into a folder that is not encrypted.")
    ] = False,
) -> None:
    """The node keeps its identity, files and passwords. If the move is interrupted, run it again. For a service, change
    data_dir and run sudo ralnode install instead.

    \b
    Examples:
      ralnode move-data ~/.local/share/ralnode /mnt/disk1/ralnode
    """
    from ralnode_install.relocation import describe_plain_remains, move_node

    if global_options(ctx).node:
        raise RefusedError("a node is moved on its own machine; leave --node out")
    folder = target.absolute()
    if no_encrypt:
        refuse_encrypted_target(folder)
    move_node(source, folder, may_decrypt=no_encrypt)
    if is_encrypted(folder) and not is_encrypted(source):
        typer.echo(f"! {clean(describe_plain_remains(source))}", err=True)
    text = Text(f"the node is now in {clean(str(folder))}. Start it with that folder as data_dir or --data")
    show(ctx, {"data_dir": str(folder)}, lambda _: text)
