"""The HTTP client for a model's SDK."""

from typing import Self

import httpx

from .execution import enclosing_effect, network, running


class _Transport(httpx.AsyncBaseTransport):
    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        execution = running.get()
        if execution is None or not str(request.url).startswith(execution.work["url"]):
            return await network.handle_async_request(request)
        request.headers.update(enclosing_effect())
        response = await execution.transport.handle_async_request(request)
        if response.status_code == 410:
            await response.aclose()
            await execution.park()
        return response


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
