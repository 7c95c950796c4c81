"""Waits for a condition that depends on a process other than a node, such as a mount, smbd, nginx or Kubo."""

from collections.abc import Callable
from subprocess import Popen
from typing import Any

from waits import wait_for


def wait_while_running(process: Popen[Any], condition: Callable[[], Any], what: str, **options: Any) -> Any:
    """Wait as `wait_for` does with these options, but fail as soon as the process has ended, whatever its exit code.

    Unlike `wait_for`, this tolerates no exception by default.
    """
    explain = options.get("explain", str)
    tolerated = options.pop("tolerated", ())

    def check() -> Any:
        code = process.poll()
        try:
            found = condition()
        except tolerated:
            found = None
        assert found or code is None, f"the process ended with {code} during the wait for {what}. {explain()}"
        return found

    return wait_for(check, what=what, tolerated=(), **options)
