"""What a test supplies to a handler, and what it gets to see."""

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Generic, cast

import httpx
from pydantic import BaseModel

from ..context import Answer
from ..contracts import Output, State
from ..values import encode, to_json

UNITS_MS = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}


@dataclass
class Run(Generic[Output]):
    """What a handler and its children have done. Each list is in the order of the events."""

    output: Output = field(init=False, repr=False)
    emitted: list[Any] = field(default_factory=list)
    """The events, as instances of their topics' models."""
    effects: list[Any] = field(default_factory=list)
    """The keys of the effects that have run."""
    questions: list[Any] = field(default_factory=list)
    calls: list[tuple[str, Any]] = field(default_factory=list)
    """The name, such as "desk.match", and the input as JSON of each task, call and command."""
    prompts: list[Any] = field(default_factory=list)
    """The requests to models."""
    states: dict[State[Any], dict[str, Any]] = field(default_factory=dict)
    progress: list[Any] = field(default_factory=list)
    slept: timedelta = timedelta()


@dataclass
class World:
    run: Run[Any]
    answers: Mapping[Any, Any]
    children: Mapping[Any, Any]
    models: dict[Any, Any] | list[Any]
    tenant: str | None
    started: int = 0

    def delay(self, route: str, asked: dict[str, Any]) -> float | None:
        """For how many ms a step waits. A supplied answer comes at once, as other results do."""
        if route == "/questions" and _supplied("answers", self.answers, asked["key"], ...) is ...:
            delay = asked.get("expires", math.inf)
        else:
            delay = asked["duration"] if route == "/sleep" else None
        if isinstance(delay, str):
            return sum(float(n) * UNITS_MS[u] for n, u in re.findall(r"([\d.]+)(ms|[smhd])", delay))
        return cast(float | None, delay)

    def answer(self, asked: dict[str, Any]) -> dict[str, Any]:
        expired = Answer(asked["otherwise"], expired=True) if "otherwise" in asked else None
        given = _supplied("answers", self.answers, asked["key"], expired)
        given = given(asked["question"]) if callable(given) else given
        answer = given if isinstance(given, Answer) else Answer(given, by="tester")
        value = to_json(answer.value, "the answer")
        return {"answer": value, "by": answer.by, "expired": answer.expired}

    def reply(self, key: list[str], request: dict[str, Any]) -> httpx.Response:
        self.run.prompts.append(request)
        if isinstance(self.models, dict):
            given = _supplied("models", self.models, key or ["a call without a key"])
        elif self.models:
            given = self.models.pop(0)
        else:
            raise AssertionError("The handler makes more model calls than models has replies.")
        given = given(request) if callable(given) else given
        given = given.model_dump_json(by_alias=True) if isinstance(given, BaseModel) else given
        message = {"role": "assistant", "content": given} if isinstance(given, str) else given
        if "role" not in message or "id" in message:
            return httpx.Response(200, json=message)
        return _completion(request, message)


def readable(key: list[Any]) -> Any:
    return key[0] if len(key) == 1 else tuple(key)


def _supplied(option: str, given: Mapping[Any, Any], key: list[Any], default: Any = None) -> Any:
    """Finds a value by a whole key, or else by the key's name. A model's key has only texts."""
    texts = [str(part) for part in key]
    for own, value in given.items():
        if isinstance(own, tuple) and [str(part) for part in own] == texts:
            return value
    if key[0] not in given and default is None:
        raise AssertionError(f"The option {option} has nothing for {readable(key)!r}.")
    return given.get(key[0], default)


def _completion(request: dict[str, Any], message: dict[str, Any]) -> httpx.Response:
    if "messages" not in request:
        raise AssertionError("Only a chat completion takes a text. Supply the response's body.")
    choice = {"index": 0, "finish_reason": "tool_calls" if message.get("tool_calls") else "stop"}
    body = {"id": "test", "created": 0, "model": request.get("model"), "object": "chat.completion"}
    if not request.get("stream"):
        return httpx.Response(200, json={**body, "choices": [{**choice, "message": message}]})
    chunk = {**body, "object": "chat.completion.chunk", "choices": [{**choice, "delta": message}]}
    text = f"data: {encode(chunk)}\n\ndata: [DONE]\n\n"
    return httpx.Response(200, text=text, headers={"content-type": "text/event-stream"})
