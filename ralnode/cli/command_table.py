"""Every core command: its one-line summary and the panel it is listed in.

`ralnode --help` lists this table and imports no command's module. The module of a word
is `ralnode.cli.commands.<word>` (a dash becomes an underscore; `import` is Python's, so that module is `import_`); its docstring begins with the same line (a test compares).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ralnode.cliapi import CLUSTER, FILES, NODE


@dataclass(frozen=True, slots=True)
class CliCommand:
    name: str
    summary: str
    panel: str

    @property
    def module(self) -> str:
        return _MOVED.get(self.name) or f"ralnode.cli.commands.{self.name.replace('-', '_')}"


_MOVED: Final = {
    "backup": "ralnode_backup.command",
    "doctor": "ralnode_doctor.command",
    "import": "ralnode_import.command",
    "install": "ralnode_install.command",
    "offsite": "ralnode_offsite.command",
    "watch": "ralnode_watch.command",
    "restore": "ralnode_backup.restore_command",
    "export": "ralnode_import.export_command",
    "uninstall": "ralnode_install.uninstall_command",
    "disk": "ralnode_install.disk_command",
    "move-data": "ralnode_install.move_data_command",
}


CLI_COMMANDS: Final = (
    CliCommand("add", "Add files or folders to the pool.", FILES),
    CliCommand("watch", "Keep folders of this machine stored in the pool.", FILES),
    CliCommand("get", "Fetch a file or folder from the pool.", FILES),
    CliCommand("cat", "Write a file, or part of it, to standard output.", FILES),
    CliCommand("ls", "List the files in the pool, or the contents of a folder.", FILES),
    CliCommand("find", "Find files and folders by name, at any depth.", FILES),
    CliCommand("du", "Show which folders take the space, largest first.", FILES),
    CliCommand("rm", "Remove files or folders from the pool.", FILES),
    CliCommand("undelete", "Bring back deleted files and folders, or an older version.", FILES),
    CliCommand("mv", "Rename or move a file or folder. Nothing is copied.", FILES),
    CliCommand("set", "Set the copies, history, quota and more of a file or folder.", FILES),
    CliCommand("log", "List the versions of a file, or the latest changes in a folder.", FILES),
    CliCommand("show", "Show a file or folder in detail, and which machines have it.", FILES),
    CliCommand("link", "Share a file or folder by a link, or list or revoke links.", FILES),
    CliCommand("export", "Export a file or folder, or everything, as a CAR file.", FILES),
    CliCommand("import", "Add the contents of a CAR file, or everything that a Kubo has.", FILES),
    CliCommand("cid", "Print the CID of a local file or folder; no node needed.", FILES),
    CliCommand("status", "Show whether your files are safe, and how each machine is doing.", CLUSTER),
    CliCommand("nodes", "List the machines in the pool.", CLUSTER),
    CliCommand("plan", "Show which blocks this machine should keep, and why.", CLUSTER),
    CliCommand("offsite", "Keep an encrypted copy of all files outside the house.", CLUSTER),
    CliCommand("forget", "Remove a machine that is gone for good.", CLUSTER),
    CliCommand("share", "Say who may read files without a password.", CLUSTER),
    CliCommand("invite", "Print the join code for adding another machine.", CLUSTER),
    CliCommand("join", "Join a pool with its join code.", CLUSTER),
    CliCommand("rotate", "Change the pool's secret after its join code has leaked.", CLUSTER),
    CliCommand("run", "Run a node in the foreground.", NODE),
    CliCommand("stop", "Stop a node.", NODE),
    CliCommand("drain", "Copy everything off a machine before you retire it.", NODE),
    CliCommand("replace", "Let this machine take over from an old or dead one.", NODE),
    CliCommand("password", "Set the password for the status page.", NODE),
    CliCommand("login-link", "Print a one-time sign-in link for the status page.", NODE),
    CliCommand("key", "Create, list or remove keys for other programs.", NODE),
    CliCommand("capacity", "Show or change how much space this machine shares.", NODE),
    CliCommand("clock", "Show whether this machine's clock is trusted, or confirm it.", NODE),
    CliCommand("disk", "Add, list or remove the disks of this machine's service.", NODE),
    CliCommand("verify", "Check every block on disk against its hash.", NODE),
    CliCommand("rebuild-index", "Rebuild the block index; stop the node first.", NODE),
    CliCommand("move-data", "Move a stopped node to another data folder.", NODE),
    CliCommand("backup", "Back up this node's identity and settings.", NODE),
    CliCommand("restore", "Restore a node from its backup.", NODE),
    CliCommand("plugins", "List plugins, and why any were refused.", NODE),
    CliCommand("doctor", "Check this machine for problems and suggest fixes.", NODE),
    CliCommand("install", "Install this executable as a system service.", NODE),
    CliCommand("uninstall", "Undo `ralnode install`; your data is kept.", NODE),
    CliCommand("version", "Print the versions of ralnode, Python and the main libraries.", NODE),
)

FORMER_NAMES: Final = {"token": "key"}
"""Words that scripts rely on, and the command that each runs. The help does not list them."""

RESERVED: Final = frozenset({
    "add", "backup", "capacity", "cat", "cid", "demo", "doctor", "drain", "export", "forget", "get", "import", "install",
    "invite", "join", "log", "login-link", "ls", "mount", "mv", "nodes", "password", "plan", "plugins", "rebuild-index",
    "replace", "restore", "rm", "rotate", "run", "share", "show", "sources", "status", "stop", "token", "undelete",
    "uninstall", "verify", "version",
})  # fmt: skip
"""The words of release 636bb0d. Any other was free for `register_commands`, so a plugin that took it keeps it."""

BY_NAME: Final = {word.name: word for word in CLI_COMMANDS}
BY_NAME.update({former: BY_NAME[name] for former, name in FORMER_NAMES.items()})
