"""Stands in for the host of one piece of work. It speaks the protocol, but has no network."""

import asyncio
import json
import math
from collections import Counter
from datetime import timedelta
from typing import Any
from urllib.parse import unquote

import httpx

from ..agent import Agent
from ..contracts import Capability, Remote, State, Topic
from ..defaults import EFFECT
from ..errors import Error, FinalError, report
from ..execution import Execution
from ..serving import invoke
from ..values import encode, from_json, to_json
from .world import World, readable

URL = "http://host.invalid"


class Host(httpx.AsyncBaseTransport):
    def __init__(self, world: World, capability: Capability[Any, Any]) -> None:
        world.started += 1
        self.id = f"test-{world.started}"
        self.world = world
        self.capability = capability
        self.records: dict[str, httpx.Response] = {}
        self.counts: Counter[str] = Counter()
        self.contents: dict[str, Any] = {}
        self.failed: list[Any] = []
        self.read: dict[str, Any] = {}
        self.order: list[str] = []
        self.now: float = 0
        self.due: dict[str, tuple[float, dict[str, Any]]] = {}
        self.ended: set[str] = set()
        self.is_repeating = False
        self.mistake: Exception | None = None

    async def run_twice(self, value: Any) -> Any:
        answer = await self._execute(value, attempt=1)
        self.is_repeating = True
        self.counts.clear()
        self.contents.clear()
        await self._execute(value, attempt=2)
        for event in answer["emit"]:
            topic = self._used(event["topic"], Topic)
            self.world.run.emitted.append(from_json(topic.model if topic else Any, event["value"]))
        return answer["output"]

    async def _execute(self, value: Any, attempt: int) -> dict[str, Any]:
        work = {"id": self.id, "attempt": attempt, "input": value, "tenant": self.world.tenant}
        work |= {"url": URL, "models": f"{URL}/v1", "token": "test", "order": self.order}
        if self.capability.topic:
            work["event"] = {"id": self.id, "sequence": 1}
        execution = Execution(work, self)
        answer = await execution.run(invoke(self.capability, execution))
        self.order += execution.turns.unstored
        if self.mistake:
            raise self.mistake
        return answer

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        try:
            return await self._serve(request.url.path, json.loads(request.content), request.headers)
        except Exception as error:
            self.mistake = self.mistake or error
            return httpx.Response(410)  # so that the handler cannot catch a mistake of the test

    async def _serve(self, route: str, body: Any, headers: httpx.Headers) -> httpx.Response:
        if route == "/progress":
            self.world.run.progress += [] if self.is_repeating else [body["value"]]
            return _ok({})
        if route == "/order":
            self.order += body["labels"]
            return _ok({})
        if route == "/wait":
            return self._skip_time() if body["idle"] else await asyncio.Future()
        if route == "/effects/finish":
            return self._finish_effect(body)
        if route == "/updates/finish":
            return self._finish_update(body)
        named = [unquote(part) for part in headers.get("plexus-key", "").split("/") if part]
        key = body.get("key", named)
        name = encode([route, key, body["question"]] if route == "/questions" else [route, key])
        if not key:  # the host finds such a call by its content, and counts equal ones
            name = encode([route, body, headers.get("plexus-within")])
            self.counts[name] += 1
            name += str(self.counts[name])
        elif route == "/calls" or named:
            name = encode([body.get("agent"), body.get("capability"), key])
            if self.contents.setdefault(name, body) != body:
                raise AssertionError(f"{self.capability.name} has used the key {key[0]!r} twice.")
        if "problem" in body:
            raise AssertionError(f"The answer to {key[0]!r} is refused: {body['problem']}")
        if record := self.records.get(name):
            return httpx.Response(
                record.status_code, headers=record.headers, content=record.content
            )
        if name in self.due:
            return _ok({"waiting": True})
        if self.is_repeating and key not in self.failed and name not in self.ended:
            raise AssertionError(
                f"After a crash or a wait, {self.capability.name} would repeat {route} with "
                f"{encode(body)}. Keys and questions must be the same in every execution, "
                "and a call whose input changes needs a key."
            )
        if route == "/effects/start":
            return _ok({"done": False, "idempotencyKey": f"{self.id}:{encode(key)}"})
        if route == "/updates/start":
            return self._start_update(body)
        if name not in self.ended:
            self.world.run.questions += [body["question"]] if route == "/questions" else []
            delay = None if "plexus-within" in headers else self.world.delay(route, body)
            if delay is not None:
                self.due[name] = (self.now + delay, {"route": route, "key": key})
                return _ok({"waiting": True})
        self.records[name] = await self._perform(route, key, body)
        return self.records[name]

    def _skip_time(self) -> httpx.Response:
        """Ends the wait that is due first."""
        name = min(self.due, key=lambda one: self.due[one][0])
        at, wait = self.due.pop(name)
        self.now = at if at < math.inf else self.now
        self.ended.add(name)
        return _ok({"ended": [wait]})

    async def _perform(self, route: str, key: list[Any], body: Any) -> httpx.Response:
        if route == "/questions":
            return _ok(self.world.answer(body))
        if route == "/sleep":
            self.world.run.slept += timedelta(milliseconds=body["duration"])
            return _ok({})
        if route.startswith("/v1/"):
            return self.world.reply(key, body)
        try:
            return _ok({"output": await self._child(body)})
        except AssertionError:
            raise
        except Exception as error:
            return httpx.Response(500, json={"error": {"code": "AGENT_FAILED", **report(error)}})

    async def _child(self, body: Any) -> Any:
        owner, own = body.get("agent") or body["entity"], body.get("capability") or body["command"]
        name = f"{owner}.{own}"
        self.world.run.calls.append((name, body["input"]))
        agent = self._used(owner, Agent, Remote)
        capability = agent.capabilities.get(own) if isinstance(agent, Agent) else None
        children = self.world.children
        if name not in children and capability not in children:
            if capability is None:
                raise AssertionError(f"The option children has nothing for {name!r}.")
            return await Host(self.world, capability).run_twice(body["input"])
        given = children[name if name in children else capability]
        if callable(given):
            given = given(from_json(capability.input if capability else Any, body["input"]))
        if isinstance(given, Error):
            raise given
        return to_json(given, f"the output of {name}")

    def _finish_effect(self, body: Any) -> httpx.Response:
        key = body["key"]
        if body.get("final"):
            raise FinalError(body["error"])
        if "error" in body:
            self.failed.append(key)
            return _ok({})
        self.world.run.effects += [] if key[0] == EFFECT else [readable(key)]
        self.records[encode(["/effects/start", key])] = _ok(
            {"done": True, "result": body["result"]}
        )
        return _ok(body)

    def _start_update(self, body: Any) -> httpx.Response:
        present = self.read[encode(body["key"])] = self._values(body).get(body["id"])
        return _ok({"done": False, "value": to_json(present, "the state")})

    def _finish_update(self, body: Any) -> httpx.Response:
        values = self._values(body)
        if values.get(body["id"]) is not self.read[encode(body["key"])]:
            return self._start_update(body)
        values[body["id"]] = from_json(self._used(body["state"], State).model, body["value"])
        done = {"done": True, "value": body["value"]}
        self.records[encode(["/updates/start", body["key"]])] = _ok(done)
        return _ok(done)

    def _values(self, body: Any) -> dict[str, Any]:
        return self.world.run.states.setdefault(self._used(body["state"], State), {})

    def _used(self, name: str, *kinds: type[Topic[Any] | State[Any] | Agent | Remote]) -> Any:
        """Finds a contract among those that the agent uses, because the host refuses any other."""
        agent = self.capability.agent
        for used in (agent, *agent.uses) if agent else self.world.run.states:
            if isinstance(used, kinds) and used.name == name:
                return used
        if agent or State in kinds:
            raise AssertionError(f"Add {name!r} to the option {'uses' if agent else 'states'}.")
        return None  # a host that is written by hand has the contracts


def _ok(body: Any) -> httpx.Response:
    return httpx.Response(200, json=body)
