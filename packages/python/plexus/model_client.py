"""The HTTP client for a model's SDK."""

import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any, Self

import httpx

from .execution import Ended, Execution, enclosing_effect, network, running
from .turns import Turn


class _Transport(httpx.AsyncBaseTransport):
    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        execution = running.get()
        if execution is None or not str(request.url).startswith(execution.work["url"]):
            return await network.handle_async_request(request)
        request.headers.update(enclosing_effect())
        turn = execution.turns.turn(request.headers.get("plexus-key") or str(await request.aread()))
        with contextlib.suppress(Ended), execution.turns.fetch(turn):
            await execution.store_order()
            response = await execution.transport.handle_async_request(request)
            if response.status_code != 410:
                body = _Body(response.stream, execution, turn, response.is_success)
                return httpx.Response(response.status_code, headers=response.headers, stream=body)
            execution.refuse()
            await response.aclose()
        await execution.park()


@dataclass
class _Body(httpx.AsyncByteStream):
    """Counts as a step while it is read, and takes its turn when it is closed."""

    stream: Any
    execution: Execution
    turn: Turn
    is_result: bool

    async def __aiter__(self) -> AsyncIterator[bytes]:
        chunks, is_result = aiter(self.stream), self.is_result
        while True:
            self.is_result = False  # a read that fails or is canceled has no result
            with self.execution.turns.fetch(self.turn):
                chunk = await anext(chunks, None)
            self.is_result = is_result
            if chunk is None:
                return
            yield chunk

    async def aclose(self) -> None:
        with self.execution.turns.fetch(self.turn):
            await self.stream.aclose()
        if self.is_result and not self.execution.is_stopped():
            await self.execution.take(self.turn)


class _SharedClient(httpx.AsyncClient):
    """Stays open, although an SDK closes its client at the end of `async with`."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass

    async def aclose(self) -> None:
        pass


http: httpx.AsyncClient = _SharedClient(transport=_Transport(), timeout=None, trust_env=False)
"""Give it to a model's SDK, together with `context.models` and `context.token`."""
