"""One run of a handler: its requests to the host, and how it ends.

A step that waits, or that the host refuses with 410, neither returns nor raises, so that no
`except`, `gather` or `wait` can take that for a result. The other branches go on. When none of
them has a step or a thread under way, the host ends the execution, and the handler is canceled.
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
from .threads import Threads
from .turns import Turn, Turns
from .values import encode

Result = TypeVar("Result")

# How long an effect that has begun may outlast a cancel or a timeout. Its key waits meanwhile.
EFFECT_GRACE_SECONDS = 30
# Most steps beside a wait end sooner, and so cost no request that listens for the wait's end.
LISTEN_AFTER_SECONDS = 0.05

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
        self._threads = Threads()
        self.turns = Turns(work.get("order", []), self._threads, self._at_rest)
        self._storing = asyncio.Lock()
        self._ends: dict[str, asyncio.Future[None]] = {}
        self._ended: set[str] = set()
        self._listener: asyncio.Task[None] | None = None
        self._handler: asyncio.Task[Any] | None = None
        self._is_closed = self._is_refused = False

    async def run(self, handler: Coroutine[Any, Any, dict[str, Any]]) -> dict[str, Any]:
        """Returns the response's body, once the handler, its steps and its threads have ended."""
        self._handler = asyncio.create_task(self._enter(handler))
        try:
            answer: dict[str, Any] = await self._handler
            if not self.is_stopped():
                return answer
        except (asyncio.CancelledError, Exception, BaseExceptionGroup) as error:
            if (own := asyncio.current_task()) and own.cancelling():
                self.abandon()  # the server is stopping
                raise
            if isinstance(error, Exception) and not self.is_stopped():
                self._begin(self.store_order())
                raise
            if not self.is_stopped():
                raise RuntimeError(
                    "The handler has awaited something that was canceled."
                ) from error
        finally:
            self._close()
            while self._steps or self._threads.jobs:
                await asyncio.wait(self._steps | self._threads.jobs)
        return {"error": {"message": "The host has ended this execution.", "causes": []}}

    async def _enter(self, handler: Coroutine[Any, Any, Result]) -> Result:
        running.set(self)
        within.set(None)
        self._threads.collect()
        self.turns.watch()
        return await handler

    def is_stopped(self) -> bool:
        return self._is_closed or self._is_refused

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
        for held in (*self.turns.held, self._listener):
            if held:
                held.cancel()

    async def step(self, work: Coroutine[Any, Any, Result], turn: Turn) -> Result:
        """Runs requests to their end, even if the branch that has asked for them is canceled."""
        if self._is_closed and within.get() is None:
            work.close()
            raise asyncio.CancelledError
        task = self._begin(work)
        with contextlib.suppress(Ended), self.turns.fetch(turn):
            await asyncio.wait([task])  # which, unlike `await task`, passes no cancel on
            return task.result()
        await self.park()

    def _begin(self, work: Coroutine[Any, Any, Result]) -> asyncio.Task[Result]:
        task = asyncio.create_task(work)
        self._steps.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, step: asyncio.Future[Any]) -> None:
        self._steps.discard(step)
        if not step.cancelled():
            step.exception()  # so that asyncio does not log the error of a canceled branch
        self.turns.notice()

    async def take(self, turn: Turn) -> None:
        """Returns when it is this result's turn. Only the effect sees a result inside an effect."""
        if within.get() is None:
            await self._unless_closed(self.turns.take(turn))

    async def wait(self, name: str) -> None:
        """Returns when the host has said that this wait is over. An effect cannot outlast one."""
        if within.get():
            await self.park()
        if name not in self._ended:
            self._ends[name] = asyncio.get_running_loop().create_future()
            await self._unless_closed(self.turns.hold(self._ends[name]))
        self._ended.discard(name)

    async def park(self) -> NoReturn:
        """Stops a branch for the rest of the execution. An effect around it is not recorded."""
        if effect := within.get():
            effect.is_refused = True
            effect.task.cancel()
        await self._unless_closed(self.turns.hold(asyncio.get_running_loop().create_future()))
        raise asyncio.CancelledError

    def refuse(self) -> None:
        """Notes a 410, after which the handler is canceled as soon as it is at rest."""
        self._is_refused = True
        self.turns.notice()

    async def _unless_closed(self, waiting: Coroutine[Any, Any, None]) -> None:
        if self._is_closed:
            waiting.close()
            raise asyncio.CancelledError
        await waiting

    def _at_rest(self) -> None:
        if self._is_closed or not (self.turns.held or self._is_refused):
            return
        if self._steps or self.turns.is_busy():
            if self._ends and not self._listener:
                self._listener = asyncio.create_task(self._listen())
        elif self._is_refused:
            self._close()
        else:
            self._begin(self._leave())

    async def _leave(self) -> None:
        try:
            await self._hear(idle=True)
        except Exception:
            self._is_refused = True

    async def _listen(self) -> None:
        await asyncio.sleep(LISTEN_AFTER_SECONDS)
        with contextlib.suppress(Ended, Error, httpx.TransportError):
            while True:
                await self._hear(idle=False)

    async def _hear(self, idle: bool) -> None:
        for one in (await self.post("/wait", {"idle": idle}))["ended"]:
            self._ended.add(name := encode([one["route"], one["key"]]))
            if (end := self._ends.pop(name, None)) and not end.done():
                end.set_result(None)

    async def store_order(self) -> None:
        """Has the host store who has won the races so far, before anything acts on that."""
        async with self._storing:
            if (labels := self.turns.unstored[:]) and "order" in self.work:
                await self._request("/order", {"labels": labels})
                del self.turns.unstored[: len(labels)]

    async def post(self, route: str, body: dict[str, Any]) -> Any:
        if route != "/effects/finish":
            await self.store_order()
        return await self._request(route, body)

    async def _request(self, route: str, body: dict[str, Any]) -> Any:
        response = await self._send(self.transport, route, body)
        if response.status_code == 410:
            self.refuse()
            raise Ended
        if response.is_success:
            return json.loads(response.content)
        error = response.json()["error"]
        raise Error(error["code"], error["message"], retryable=error.get("retryable"))

    async def _send(
        self, transport: httpx.AsyncBaseTransport, route: str, body: dict[str, Any]
    ) -> httpx.Response:
        headers = {"authorization": f"Bearer {self.work['token']}", **enclosing_effect()}
        headers |= {"content-type": "application/json", "prefer": "respond-async"}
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
