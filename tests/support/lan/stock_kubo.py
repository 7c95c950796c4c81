"""A Kubo on a machine of a `Lan`, as `ipfs init` leaves it, but for what would reach for the internet."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from waits import wait_for

from lan.network import Lan

NO_INTERNET: Final[dict[str, Any]] = {
    "Bootstrap": [],
    "AutoConf.Enabled": False,
    "AutoTLS.Enabled": False,
    "DNS.Resolvers": {},
    "Routing.DelegatedRouters": [],
    "Ipns.DelegatedPublishers": [],
    "Swarm.DisableNatPortMap": True,
    "Swarm.RelayClient.Enabled": False,
    "Swarm.RelayService.Enabled": False,
    "Swarm.EnableHolePunching": False,
    "AutoNAT.ServiceMode": "disabled",
    "Version.SwarmCheckEnabled": False,
}


class StockKubo:
    """Nothing of this changes how it looks for peers, or whom it asks for blocks."""

    def __init__(
        self,
        lan: Lan,
        number: int,
        program: Path,
        folder: Path,
        more: Mapping[str, Any] | None = None,
        **environment: str,
    ) -> None:
        """`more` is laid over its settings."""
        self._more_environment = environment
        self._lan = lan
        self._number = number
        self._program = program
        self._folder = folder
        self._pid = 0
        folder.mkdir()
        self("init", "--empty-repo")
        for key, value in {**NO_INTERNET, **(more or {})}.items():
            self("config", "--json", key, json.dumps(value))

    def start(self) -> None:
        self._log = self._folder / "log"
        self._log.unlink(missing_ok=True)
        self._pid = self._lan.spawn(self._number, [str(self._program), "daemon"], self._environment, self._log)

        def is_ready() -> bool:
            assert self._lan.running(self._pid), f"Kubo has ended:\n{self._log.read_text()}"
            return "Daemon is ready" in self._log.read_text()

        wait_for(is_ready, what="Kubo")

    def kill(self) -> None:
        self._lan.kill(self._pid)
        self._lan.wait(self._pid)

    def __call__(self, *arguments: str | Path, seconds: float = 60) -> bytes:
        """What it prints. Raises AssertionError."""
        out = self._folder / "out"
        out.unlink(missing_ok=True)
        argv: Sequence[str] = [str(self._program), *map(str, arguments)]
        pid = self._lan.spawn(self._number, argv, self._environment, out)
        try:
            code = self._lan.wait(pid, seconds)
        except TimeoutError:
            self._lan.kill(pid)
            raise
        assert code == 0, f"{argv[1:]}: {out.read_bytes()[-500:]!r}"
        return out.read_bytes()

    def peers(self) -> list[str]:
        """Whom it is connected to."""
        return self("swarm", "peers").decode().split()

    @property
    def _environment(self) -> dict[str, str]:
        home = str(self._folder)
        own = {"IPFS_PATH": f"{home}/repo", "HOME": home, "IPFS_TELEMETRY": "off", "PATH": os.environ["PATH"]}
        return {**own, **self._more_environment}

    @property
    def id(self) -> str:
        return self("config", "Identity.PeerID").decode().strip()
