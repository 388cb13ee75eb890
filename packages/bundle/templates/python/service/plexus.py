"""The service's side of forward(). node_modules/plexus/docs/guides/outside-events.md has the protocol."""

import asyncio
import contextlib
import hmac
import inspect
import os
import traceback
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import Any, get_type_hints
from urllib.parse import quote

import httpx
from fastapi import FastAPI, Request, Response
from fastapi.encoders import jsonable_encoder
from fastapi.responses import JSONResponse
from pydantic import TypeAdapter

Key = str | list[Any]  # a name, or a name and ids, such as ["refund", order]
Handler = Callable[[Any, "Context"], Coroutine[Any, Any, Any]]

# For all requests to the host, which sets the timeouts and is not behind a proxy.
http = httpx.AsyncClient(timeout=None, trust_env=False, limits=httpx.Limits(max_connections=None))
within = ContextVar("within", default="")  # the idempotency key of the running effect


async def name_effect(request: httpx.Request) -> None:
    request.headers["plexus-within"] = quote(within.get())


http.event_hooks["request"].append(name_effect)


class Context:
    """One execution of a handler. A refusal of the host raises httpx.HTTPStatusError."""

    def __init__(self, work: dict[str, Any]) -> None:
        self.id: str = work["id"]  # the same in every execution
        self.attempt: int = work["attempt"]
        self.tenant: str | None = work.get("tenant")  # the customer whom the work is for
        self.url: str = work["url"]
        self.models: str = work["models"]  # the base_url of an OpenAI client
        self.token: str = work["token"]  # and its api_key
        self.events: list[dict[str, Any]] = []
        self.effects: list[asyncio.Task[Any]] = []

    def emit(self, topic: str, value: Any) -> None:
        """Adds an event, which is published once if the handler succeeds."""
        self.events.append({"topic": topic, "value": jsonable_encoder(value)})

    async def effect(self, key: Key, run: Callable[[str], Any]) -> Any:
        """Returns the recorded result as JSON. Without one, calls run with an idempotency key."""
        self.effects.append(asyncio.create_task(self._effect(key, run)))
        return await self.effects[-1]

    async def ask(self, key: Key, question: Any, **options: Any) -> Any:
        """Returns a person's answer, by default a bool. Until there is one, it ends the handler."""
        return (await self._post("questions", key=key, question=question, **options))["answer"]

    async def call(self, agent: str, capability: str, value: Any = None) -> Any:
        """Calls another agent, and records its answer."""
        return (await self._post("calls", agent=agent, capability=capability, input=value))[
            "output"
        ]

    async def _effect(self, key: Key, run: Callable[[str], Any]) -> Any:
        started = await self._post("effects/start", key=key)
        if started["done"]:
            return started["result"]
        within.set(started["idempotencyKey"])
        try:
            result = run(started["idempotencyKey"])
            result = await result if inspect.isawaitable(result) else result
        except BaseException as error:
            with contextlib.suppress(httpx.HTTPError):
                await self._post("effects/finish", key=key, error=repr(error))
            raise
        return (await self._post("effects/finish", key=key, result=result))["result"]

    async def _post(self, path: str, **body: Any) -> Any:
        headers = {"authorization": f"Bearer {self.token}"}
        response = await http.post(
            f"{self.url}/{path}", json=jsonable_encoder(body), headers=headers
        )
        if response.is_error:
            raise httpx.HTTPStatusError(response.text, request=response.request, response=response)
        return response.json()


def handler(app: FastAPI, path: str) -> Callable[[Handler], Handler]:
    """Serves an async function of the input and a Context to the host that knows SERVICE_SECRET."""
    expected = f"Bearer {os.environ['SERVICE_SECRET']}".encode()

    def register(function: Handler) -> Handler:
        first = next(iter(inspect.signature(function).parameters))
        adapter: TypeAdapter[Any] = TypeAdapter(get_type_hints(function).get(first, Any))

        async def execute(work: dict[str, Any]) -> Response:
            context = Context(work)
            try:
                output = await function(adapter.validate_python(work["input"]), context)
                answer = {"output": jsonable_encoder(output), "emit": context.events}
                response: Response = JSONResponse(answer)
            except Exception as error:  # noqa: BLE001
                response = failure(error, context)
            await asyncio.gather(*context.effects, return_exceptions=True)  # other branches finish
            return response

        async def route(request: Request) -> Response:
            if not hmac.compare_digest(request.headers.get("authorization", "").encode(), expected):
                return Response("The host and the service differ in SERVICE_SECRET.", 401)
            running = asyncio.create_task(execute(await request.json()))
            closed = asyncio.ensure_future(request.receive())  # by a cancel or a timeout
            closed.add_done_callback(lambda _: running.cancel())
            await asyncio.wait([running])
            closed.cancel()
            return Response(status_code=499) if running.cancelled() else running.result()

        app.add_route(path, route, methods=["POST"])
        return function

    return register


def failure(error: Exception, context: Context) -> Response:
    """Passes on the status of a failed request, so that the work waits while another service is down."""
    cause = getattr(error, "response", None)
    if isinstance(cause, httpx.Response) and str(cause.url).startswith(context.url):
        print(cause.json()["error"]["message"])
        return Response(cause.content, cause.status_code)
    traceback.print_exception(error)
    is_down = isinstance(error, httpx.ConnectError | httpx.ConnectTimeout | ConnectionRefusedError)
    status = 503 if is_down else getattr(cause, "status_code", 500)
    pause = getattr(cause, "headers", {}).get("retry-after")
    return Response(
        repr(error), status if status >= 400 else 500, {"retry-after": pause} if pause else None
    )
