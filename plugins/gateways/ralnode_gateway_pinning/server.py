"""The lifecycle of the pinning service: `PinningGateway` is the object that the node starts and stops.

It loads the token, opens the database of pins, starts the worker that pulls content, and serves the application from
`app.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import Final

from ralnode.api import ConfigError, Context, LocalError
from ralnode.api.certificate import Certificate
from ralnode.api.serve import AsgiServer, BoundedBodyProtocol, Limits, bind_port
from ralnode_gateway_pinning.app import PinningApp, load_token
from ralnode_gateway_pinning.options import PinningOptions
from ralnode_gateway_pinning.pin_store import PinStore
from ralnode_gateway_pinning.worker import Worker

TOKEN_FILE = "pinning.token"  # noqa: S105 - the name of a file
DATABASE_FILE = "pins.sqlite"
CLOSE_SECONDS: Final = 1.0


class PinningGateway:
    """The pinning service as a `Gateway` of `ralnode.api`. A taken port or a bad certificate is raised by `wait`
    instead of `start`, so the node comes up without this service and its supervisor retries.
    """

    def __init__(self, context: Context, options: PinningOptions) -> None:
        check_options(options)
        self._context = context
        self._options = options
        self._host = "0.0.0.0" if options.public else "127.0.0.1"
        self._port = options.port
        self._start_error: LocalError | None = None
        self._stack = contextlib.AsyncExitStack()
        self._certificate = (
            Certificate(options.tls_certificate, options.tls_key, "the pinning service", context.log)
            if options.tls_certificate
            else None
        )

    @property
    def url(self) -> str:
        return f"{'https' if self._certificate else 'http'}://127.0.0.1:{self._port}"

    @property
    def token_path(self) -> Path:
        given = self._options.token_file
        return Path(given) if given else self._context.settings.data_dir / TOKEN_FILE

    async def start(self) -> None:
        token = load_token(self.token_path, may_create=not self._options.token_file)
        try:
            tls = await self._certificate.open() if self._certificate else None
        except OSError as error:
            self._start_error = LocalError(f"[gateway.pinning] tls_certificate: {error}")
            return
        try:
            listener = bind_port(
                self._host, self._options.port, "the pinning service",
                "The node runs without it. Stop what uses that port, or set [gateway.pinning] port",
            )  # fmt: skip
        except LocalError as error:
            self._start_error = error
            return
        self._start_error = None
        self._port = listener.getsockname()[1]
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(listener.close)
            store = PinStore(self._context.settings.data_dir / DATABASE_FILE)
            await store.open()
            stack.push_async_callback(store.close)
            worker = Worker(self._context.node, store, self._options, self._context.log)
            stack.push_async_callback(worker.stop)
            await worker.start()
            app = PinningApp(self._context.node, store, worker, token, self._options)
            server = AsgiServer(
                app, Limits(self._options.connections_max, CLOSE_SECONDS), BoundedBodyProtocol, log=self._context.log
            )
            stack.push_async_callback(server.close)
            await server.listen(listener, tls)
            self._stack = stack.pop_all()
        self._context.log.info("pinning service at port %d; its token is in %s", self._port, self.token_path)

    async def wait(self) -> None:
        if self._start_error is not None:
            raise self._start_error
        await (self._certificate.follow() if self._certificate else asyncio.Event().wait())

    async def stop(self) -> None:
        await self._stack.aclose()


def check_options(options: PinningOptions) -> None:
    """Raise ConfigError if an option has an invalid value."""
    for name in ("port", "client_port"):
        if not 0 <= getattr(options, name) <= 65_535:
            raise ConfigError(f"[gateway.pinning] {name} = {getattr(options, name)} is not a port")
    if options.tls_key and not options.tls_certificate:
        raise ConfigError("[gateway.pinning] tls_key is set and tls_certificate is not: set both, or neither")
    if options.origins not in ("lan", "any", "none"):
        raise ConfigError(f"[gateway.pinning] origins = {options.origins!r}: it may be lan, any or none")
    for name in ("pulls_max", "pins_max", "give_up_minutes", "connections_max"):
        if getattr(options, name) < 1:
            raise ConfigError(f"[gateway.pinning] {name} must be at least 1")
