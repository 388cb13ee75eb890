"""One run of a handler: its requests to the host, and how it ends.

When the host refuses a step with 410, the work waits. The step then neither returns nor raises,
so that no `except`, `gather` or `wait` can take the refusal for a result. The other branches
finish the steps that they have begun, and then the handler is canceled.
"""

import asyncio
import contextlib
import json
from collections.abc import Coroutine
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, NoReturn, TypeVar
from urllib.parse import quote

import httpx

from .errors import Error
from .threads import collect_threads
from .values import encode

Result = TypeVar("Result")

# How long an effect that has begun may outlast a cancel or a timeout. Its key waits meanwhile.
EFFECT_GRACE_SECONDS = 30

_tls = httpx.create_ssl_context()
_limits = httpx.Limits(max_connections=None, max_keepalive_connections=20)
# The host sets all timeouts and is not behind a proxy, so these need no client around them.
network = httpx.AsyncHTTPTransport(verify=_tls, limits=_limits)
# httpx looks at every connection of a pool for each request, so the idle watches have their own.
_watches = httpx.AsyncHTTPTransport(verify=_tls, limits=_limits)


class Ended(Exception):
    """The host's 410. It never reaches a handler."""


@dataclass
class RunningEffect:
    idempotency_key: str
    task: asyncio.Task[Any]
    is_refused: bool = False


running: ContextVar["Execution | None"] = ContextVar("execution", default=None)
within: ContextVar[RunningEffect | None] = ContextVar("effect", default=None)


class Execution:
    def __init__(self, work: dict[str, Any], transport: httpx.AsyncBaseTransport = network) -> None:
        self.work = work
        self.transport = transport
        self.events: list[dict[str, Any]] = []
        self._steps: set[asyncio.Future[Any]] = set()
        self._threads: set[asyncio.Future[Any]] = set()
        self._parked: list[asyncio.Future[NoReturn]] = []
        self._unwinding: asyncio.Task[None] | None = None
        self._handler: asyncio.Task[Any] | None = None
        self._is_closed = False

    async def run(self, handler: Coroutine[Any, Any, dict[str, Any]]) -> dict[str, Any]:
        """Returns the response's body, once the handler, its steps and its threads have ended."""
        self._handler = asyncio.create_task(self._enter(handler))
        try:
            answer: dict[str, Any] = await self._handler
            if not self._is_stopped():
                return answer
        except (asyncio.CancelledError, Exception, BaseExceptionGroup) as error:
            if (own := asyncio.current_task()) and own.cancelling():
                self.abandon()  # the server is stopping
                raise
            if isinstance(error, Exception) and not self._is_stopped():
                raise
            if not self._is_stopped():
                raise RuntimeError(
                    "The handler has awaited something that was canceled."
                ) from error
        finally:
            self._close()
            while self._steps or self._threads:
                await asyncio.wait(self._steps | self._threads)
        return {"error": {"message": "The host has ended this execution.", "causes": []}}

    async def _enter(self, handler: Coroutine[Any, Any, Result]) -> Result:
        running.set(self)
        within.set(None)
        collect_threads(self._threads)
        return await handler

    def _is_stopped(self) -> bool:
        return self._is_closed or self._unwinding is not None

    async def watch(self) -> None:
        """Cancels the handler when the host says that the work is canceled or has timed out."""
        with contextlib.suppress(httpx.TransportError):
            response = await self._send(_watches, "/watch", {})
            if response.status_code in (200, 204, 410):
                self._close()
                await asyncio.sleep(EFFECT_GRACE_SECONDS)
                self.abandon()

    def abandon(self) -> None:
        """Also cancels the effects that have begun, because they hang or their host is gone."""
        self._close()
        for step in self._steps:
            step.cancel()

    def _close(self) -> None:
        if self._handler and not self._is_closed:
            self._handler.cancel()
        self._is_closed = True
        for parked in self._parked:
            parked.cancel()

    async def step(self, work: Coroutine[Any, Any, Result]) -> Result:
        """Runs requests to their end, even if the branch that has asked for them is canceled."""
        if self._is_closed and within.get() is None:
            work.close()
            raise asyncio.CancelledError
        task = asyncio.create_task(work)
        self._steps.add(task)
        task.add_done_callback(self._forget)
        with contextlib.suppress(Ended):
            await asyncio.wait([task])  # which, unlike `await task`, passes no cancel on
            return task.result()
        await self.park()

    def _forget(self, step: asyncio.Future[Any]) -> None:
        self._steps.discard(step)
        if not step.cancelled():
            step.exception()  # so that asyncio does not log the error of a canceled branch

    async def park(self) -> NoReturn:
        """Stops a branch that has got a 410. An effect around it must not be recorded."""
        self._unwind()
        if effect := within.get():
            effect.is_refused = True
            effect.task.cancel()
        if self._is_closed:
            raise asyncio.CancelledError
        self._parked.append(asyncio.get_running_loop().create_future())
        await self._parked[-1]

    def _unwind(self) -> None:
        async def close_when_idle() -> None:
            while self._steps:
                await asyncio.wait(self._steps)
                await asyncio.sleep(0)  # lets a branch whose step has ended begin its next one
            self._close()

        self._unwinding = self._unwinding or asyncio.create_task(close_when_idle())

    async def post(self, route: str, body: dict[str, Any]) -> Any:
        response = await self._send(self.transport, route, body)
        if response.status_code == 410:
            self._unwind()
            raise Ended
        if response.is_success:
            return json.loads(response.content)
        error = response.json()["error"]
        raise Error(error["code"], error["message"], retryable=error.get("retryable"))

    async def _send(
        self, transport: httpx.AsyncBaseTransport, route: str, body: dict[str, Any]
    ) -> httpx.Response:
        headers = {"authorization": f"Bearer {self.work['token']}", **enclosing_effect()}
        headers["content-type"] = "application/json"
        url = self.work["url"] + route
        request = httpx.Request("POST", url, headers=headers, content=encode(body))
        response = await transport.handle_async_request(request)
        try:
            await response.aread()
        finally:
            await response.aclose()
        return response


def enclosing_effect() -> dict[str, str]:
    """The header that tells the host which effect a request belongs to."""
    effect = within.get()
    return {"plexus-within": quote(effect.idempotency_key)} if effect else {}
