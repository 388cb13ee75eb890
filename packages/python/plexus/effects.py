"""Runs an effect between its two requests to the host."""

import asyncio
import contextlib
import inspect
from collections.abc import Callable
from typing import Any

import httpx

from .errors import Error, FinalError
from .execution import Ended, Execution, RunningEffect, within
from .keys import Keys
from .values import to_json

START = "/effects/start"
FINISH = "/effects/finish"


async def run_effect(
    execution: Execution, keys: Keys, key: list[Any], run: Callable[[str], Any]
) -> Any:
    """Returns the result as JSON. An effect that has begun is recorded, even after a cancel."""
    is_wanted = True

    async def fail(error: BaseException, **more: Any) -> None:
        with contextlib.suppress(Ended, Error, httpx.TransportError):
            await execution.post(FINISH, {"key": key, "error": repr(error), **more})

    async def perform(_: object) -> Any:
        started = await execution.post(START, {"key": key})
        if started["done"]:
            return started
        try:
            if not is_wanted:
                raise asyncio.CancelledError
            result = await _call(run, started["idempotencyKey"])
        except BaseException as error:
            await fail(error)
            raise
        try:
            plain = to_json(result, f"the result of the effect {key[0]!r}")
        except FinalError as error:
            await fail(error, final=True)
            raise
        return await execution.post(FINISH, {"key": key, "result": plain})

    try:
        return (await keys.once(START, key, {}, perform))["result"]
    finally:
        is_wanted = False


async def _call(run: Callable[[str], Any], idempotency_key: str) -> Any:
    """Raises `Ended` if the host has refused a step inside, whatever `run` makes of it."""

    async def call() -> Any:
        within.set(effect)
        result = run(idempotency_key)
        return await result if inspect.isawaitable(result) else result

    effect = RunningEffect(idempotency_key, asyncio.create_task(call()))
    try:
        return await effect.task
    finally:
        if effect.is_refused:
            raise Ended
