"""Runs an effect between its two requests to the host."""

import asyncio
import contextlib
import inspect
import json
from collections.abc import Callable
from typing import Any

import httpx

from .errors import Error, FinalError
from .execution import Ended, Execution, RunningEffect, within
from .keys import Keys
from .losses import reordered
from .values import encode, exact_json, from_json, needs_parsing, rereadable

START = "/effects/start"
FINISH = "/effects/finish"
# A result whose dicts the host would reorder is recorded as a text, under this one key.
AS_TEXT = "plexus.json"


async def run_effect(
    execution: Execution, keys: Keys, key: list[Any], run: Callable[[str], Any], returns: Any = Any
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
            plain = _json_of(result, f"the result of the effect {key[0]!r}", returns)
        except FinalError as error:
            await fail(error, final=True)
            raise
        if _is_text(plain) or reordered(None, plain) is not None:
            plain = {AS_TEXT: encode(plain)}
        return await execution.post(FINISH, {"key": key, "result": plain})

    try:
        recorded = (await keys.once(START, key, {}, perform))["result"]
    finally:
        is_wanted = False
    return json.loads(recorded[AS_TEXT]) if _is_text(recorded) else recorded


def _is_text(plain: Any) -> bool:
    return isinstance(plain, dict) and plain.keys() == {AS_TEXT}


def _json_of(result: Any, what: str, returns: Any) -> Any:
    """Writes a result by its type. The effect has run, so what the type would spoil stays as is."""
    plain = exact_json(result := rereadable(result), what, returns)
    if needs_parsing(returns, result, plain):
        with contextlib.suppress(Exception):
            parsed = from_json(returns, plain)
            if from_json(returns, typed := exact_json(parsed, what, returns)) == parsed:
                return typed
    return plain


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
