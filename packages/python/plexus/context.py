"""What a handler can do. Each method is one route of the host."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, cast, overload
from urllib.parse import quote

from .contracts import Capability, Input, Output, State, Topic, Value
from .defaults import Defaults
from .effects import run_effect
from .errors import FinalError
from .execution import Execution, within
from .keys import Keys
from .model_client import http
from .newer_fields import apply_update
from .values import Duration, Key, adapter, encode, key_of, options_of, problem_in, to_json

if TYPE_CHECKING:
    from openai import AsyncOpenAI

    from .agent import Agent


@dataclass(frozen=True)
class Answer(Generic[Value]):
    """A person's answer, which is true if its value is. `expired` means that it is `otherwise`."""

    value: Value
    by: str | None = None
    expired: bool = False

    def __bool__(self) -> bool:
        return bool(self.value)


class Event(NamedTuple):
    id: str
    key: str | None
    sequence: int | None


class Principal(NamedTuple):
    name: str
    role: str


class Context:
    """One execution of a handler.

    After a failure or a wait, the handler runs again from its first line, and each step whose key
    has a record returns that record. A refusal of the host raises `plexus.Error`.
    """

    def __init__(self, execution: Execution, agent: "Agent | None" = None) -> None:
        work = execution.work
        self._execution = execution
        self._keys = Keys(execution)
        self._parse = Defaults(execution, self._keys).parse
        self._used = [agent, *agent.uses] if agent else []
        self.id: str = work["id"]
        """The same in every execution of this work."""
        self.attempt: int = work["attempt"]
        self.tenant: str | None = work.get("tenant")
        """The customer whom the work is for."""
        self.url: str = work["url"]
        """The `base_url` of an Anthropic client."""
        self.models: str = work["models"]
        """The `base_url` of an OpenAI client."""
        self.token: str = work["token"]
        """The `api_key` of either."""

    @property
    def deadline(self) -> datetime | None:
        """When the host cancels this execution."""
        deadline = self._execution.work.get("deadline")
        return datetime.fromisoformat(deadline) if deadline else None

    @property
    def principal(self) -> Principal | None:
        """Who has signed the request."""
        signer = self._execution.work.get("principal")
        return Principal(signer["name"], signer["role"]) if signer else None

    @property
    def event(self) -> Event | None:
        """The event that a listener handles."""
        event = self._execution.work.get("event")
        return Event(event["id"], event.get("key"), event.get("sequence")) if event else None

    def emit(self, topic: Topic[Value] | str, value: Value, *, key: str | None = None) -> None:
        """Adds an event, which is published once if the handler succeeds."""
        name = topic if isinstance(topic, str) else topic.name
        if within.get():
            raise FinalError(f"Emit on {name} after the effect, which a later execution skips.")
        named = (one for one in (topic, *self._used) if isinstance(one, Topic) and one.name == name)
        plain = to_json(value, f"the event on {name}", next((one.model for one in named), Any))
        self._execution.events.append({"topic": name, "value": plain, "key": key})

    @overload
    async def effect(self, key: Key, run: Callable[[str], Any]) -> Any: ...
    @overload
    async def effect(
        self, key: Key, run: Callable[[str], Any], *, returns: type[Value]
    ) -> Value: ...
    async def effect(self, key: Key, run: Callable[[str], Any], *, returns: Any = Any) -> Any:
        """Calls `run` with an idempotency key, unless its result is recorded.

        Returns the result as JSON data, or as the type in `returns`, in every execution alike.
        """
        adapter(returns)  # refuses a type that would lose a value, before the effect runs
        parts = key_of(key)
        result = await run_effect(self._execution, self._keys, parts, run, returns)
        return await self._parse(returns, result, "effect", parts)

    @overload
    async def submit(
        self, task: Capability[Input, Output], value: Input, /, *, key: Key
    ) -> Output: ...
    @overload
    async def submit(self, agent: str, task: str, value: Any = None, /, *, key: Key) -> Any: ...
    async def submit(self, *target: Any, key: Key) -> Any:
        """Runs a task as a child, and returns its output. This handler holds nothing meanwhile."""
        request, returns = self._request_for(*target)
        response = await self._keyed("/tasks", key, request)
        return await self._parse(returns, response.get("output"), "task", key_of(key))

    @overload
    async def call(
        self, capability: Capability[Input, Output], value: Input, /, *, key: Key | None = None
    ) -> Output: ...
    @overload
    async def call(
        self, agent: str, capability: str, value: Any = None, *, key: Key | None = None
    ) -> Any: ...
    async def call(self, *target: Any, key: Key | None = None, **named: Any) -> Any:
        """Calls a capability, and records its output by the key, or else by the input."""
        request, returns = self._request_for(*target, **named)
        if key is not None:
            request["key"] = key_of(key)
        turn = self._execution.turns.turn(encode(request | {"input": None} if key else request))
        response = await self._execution.step(self._execution.post("/calls", request), turn)
        await self._execution.take(turn)
        return await self._parse(returns, response.get("output"), "call", turn.name)

    async def command(
        self, entity: str, id: str, command: str, value: Any = None, *, key: Key
    ) -> Any:
        """Sends a command to an entity once, and returns its output."""
        request = {"entity": entity, "id": id, "command": command}
        request["input"] = to_json(value, "the input")
        return (await self._keyed("/commands", key, request)).get("output")

    async def update(
        self, state: State[Value], id: str, change: Callable[[Value | None], Value], *, key: Key
    ) -> Value:
        """Changes a value once, and returns the new one.

        `change` gets `None` if there is no value yet. It runs again if another writer comes first.
        """

        async def perform(request: dict[str, Any]) -> Any:
            found = await self._execution.post("/updates/start", request)
            while not found["done"]:
                new = apply_update(state, found["value"], change)
                found = await self._execution.post("/updates/finish", request | {"value": new})
            return found

        parts = key_of(key)
        request = {"state": state.name, "id": id, "key": parts}
        found = await self._keys.once("/updates/start", parts, request, perform)
        updated: Value = await self._parse(state.model, found["value"], "update", parts)
        return updated

    async def progress(self, value: float | str, note: str | None = None) -> None:
        """Tells those who follow the task how far it is, as a fraction from 0 to 1 or as a text."""
        report = self._execution.post("/progress", options_of({"value": value, "note": note}))
        await self._execution.step(report, self._execution.turns.turn("/progress"))

    async def sleep(self, key: Key, duration: timedelta) -> None:
        """Waits, also across restarts. This handler holds nothing meanwhile."""
        await self._keyed("/sleep", key, options_of({"duration": duration}))

    @overload
    async def ask(
        self,
        key: Key,
        question: Any,
        *,
        to: str | list[str] | None = None,
        remind: Duration | None = None,
        expires: Duration | None = None,
        otherwise: bool | None = None,
    ) -> Answer[bool]: ...
    @overload
    async def ask(
        self,
        key: Key,
        question: Any,
        *,
        returns: type[Value],
        to: str | list[str] | None = None,
        remind: Duration | None = None,
        expires: Duration | None = None,
        otherwise: Value | None = None,
    ) -> Answer[Value]: ...
    async def ask(
        self, key: Key, question: Any, *, returns: Any = bool, otherwise: Any = None, **options: Any
    ) -> Answer[Any]:
        """Asks a person in the inbox. Use the same words in every execution."""
        request = {"question": to_json(question, "the question"), **options_of(options)}
        request["schema"] = adapter(returns).json_schema()
        if otherwise is not None:
            request["otherwise"] = to_json(otherwise, "otherwise", returns, fills=False)

        given = await self._keyed(
            "/questions", key, request, lambda one: problem_in(returns, one["answer"])
        )
        value = await self._parse(returns, given["answer"], "answer", key_of(key))
        return Answer(value, given.get("by"), given.get("expired", False))

    def openai(self, *, key: Key | None = None) -> "AsyncOpenAI":
        """Returns a client whose calls the host makes and records. It needs the package `openai`.

        With a key it is for one call, which keeps its record if the prompt changes.
        """
        from openai import AsyncOpenAI

        name = "/".join(quote(str(part), safe="") for part in key_of(key or []))
        headers = {"Plexus-Key": name} if name else {}
        return AsyncOpenAI(
            base_url=self.models, api_key=self.token, http_client=http, default_headers=headers
        )

    async def _keyed(self, route: str, key: Key, request: dict[str, Any], *check: Any) -> Any:
        parts, post = key_of(key), partial(self._execution.post, route)
        return await self._keys.once(route, parts, {**request, "key": parts}, post, *check)

    def _request_for(self, agent: Any, capability: Any = None, value: Any = None) -> Any:
        """Returns the request and the output's type, for a capability or two names and an input."""
        kind = returns = Any
        if isinstance(agent, Capability) and agent.agent:
            kind, returns, value = agent.input, agent.output, capability
            agent, capability = agent.agent.name, agent.name
        else:
            for used in self._used:
                if used.name == agent and capability in getattr(used, "capabilities", ()):
                    kind = cast("Agent", used).capabilities[capability].input
        # A new id would make this another request in each execution, so the callee adds defaults.
        plain = to_json(value, "the input", kind, fills=False)
        return {"agent": agent, "capability": capability, "input": plain}, returns
