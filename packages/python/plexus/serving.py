"""Serves one execution over ASGI."""

import asyncio
import hmac
import json
import logging
import os
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any, TypeVar

from pydantic import ValidationError

from .context import Context
from .contracts import Capability, Handler
from .errors import Error, report
from .execution import Execution
from .values import encode, to_json

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Scope]]
Send = Callable[[Scope], Awaitable[None]]
Function = TypeVar("Function", bound=Handler[Any, Any])

NO_SECRET = "Set SERVICE_SECRET to the secret that the host sends."
JSON = (b"content-type", b"application/json")
# Most executions end sooner, and so cost no request that watches for a cancel.
WATCH_AFTER_SECONDS = 0.2

log = logging.getLogger("plexus")
# The executions whose host is gone and whose threads still run. Each event says when they end.
_abandoned: dict[Execution, asyncio.Event] = {}


def handler(app: Any, path: str) -> Callable[[Function], Function]:
    """Serves a handler at a path of a FastAPI or Starlette app, for a host with `forward()`."""

    def register(function: Function) -> Function:
        app.add_route(path, _Route(Capability(function)), methods=["POST"])
        return function

    return register


class _Route:
    """Starlette takes an object for an ASGI app, and a function for an endpoint."""

    def __init__(self, capability: Capability[Any, Any]) -> None:
        self.capability = capability

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if await admits(scope, send):
            await execute(self.capability, receive, send)


async def admits(scope: Scope, send: Send) -> bool:
    """Returns True if the request has the secret, and otherwise refuses it."""
    secret = os.environ.get("SERVICE_SECRET")
    given = dict(scope["headers"]).get(b"authorization", b"")
    if not secret:
        await respond(send, 503, NO_SECRET)
    elif not hmac.compare_digest(given, f"Bearer {secret}".encode()):
        await respond(send, 401, "The host and the service differ in SERVICE_SECRET.")
    else:
        return True
    return False


async def respond(send: Send, status: int, body: Any) -> None:
    await send({"type": "http.response.start", "status": status, "headers": [JSON]})
    await send({"type": "http.response.body", "body": encode(body).encode()})


async def execute(capability: Capability[Any, Any], receive: Receive, send: Send) -> None:
    chunks = [await receive()]
    while chunks[-1].get("more_body"):
        chunks.append(await receive())
    if chunks[-1]["type"] == "http.disconnect":
        return
    execution = Execution(json.loads(b"".join(one.get("body", b"") for one in chunks)))
    # The headers leave first, so that the host can tell a crash of this handler from an outage.
    headers = [JSON, (b"plexus-protocol", b"2")]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    watchers: list[asyncio.Task[None]] = []

    def watch() -> None:
        watchers.append(asyncio.create_task(execution.watch()))
        watchers.append(asyncio.create_task(_abandon_if_closed(execution, receive)))

    timer = asyncio.get_running_loop().call_later(WATCH_AFTER_SECONDS, watch)
    try:
        answer = await execution.run(invoke(capability, execution))
    except Exception as error:
        log.error("The handler %s has failed.", capability.name, exc_info=error)
        answer = {"error": report(error)}
    finally:
        timer.cancel()
        for watcher in watchers:
            watcher.cancel()
        if ended := _abandoned.pop(execution, None):
            ended.set()
    await send({"type": "http.response.body", "body": encode(answer).encode()})


async def invoke(capability: Capability[Any, Any], execution: Execution) -> dict[str, Any]:
    # Only this process knows whether the execution of a host that has died is still running.
    for earlier, ended in list(_abandoned.items()):
        if earlier.work["id"] == execution.work["id"]:
            await ended.wait()
    context = Context(execution, capability.agent)
    try:
        value = await context._parse(capability.input, execution.work["input"], "input")
    except ValidationError as error:
        raise Error("INVALID_INPUT", str(error)) from None
    output = await capability.function(value, context)
    plain = to_json(output, "the output", capability.output, code="INVALID_OUTPUT")
    return {"output": plain, "emit": execution.events}


async def _abandon_if_closed(execution: Execution, receive: Receive) -> None:
    if (await receive())["type"] == "http.disconnect":
        _abandoned[execution] = asyncio.Event()
        execution.abandon()
