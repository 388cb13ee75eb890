"""An agent: its capabilities, its description, and the ASGI app that serves both."""

import os
from collections.abc import Iterable, Mapping
from typing import Any, Literal, Protocol

from .contracts import Capability, Handler, Input, Output, Remote, State, Topic
from .serving import NO_SECRET, Receive, Scope, Send, admits, execute, respond
from .values import encode, options_of

# The options of a listener that TypeScript has inside `on`.
LISTENING = ("from", "where", "afterDeadLetter", "replaces", "gather", "budget")


class Decorator(Protocol):
    def __call__(self, function: Handler[Input, Output]) -> Capability[Input, Output]: ...


class Agent:
    """An ASGI app. Start it with `run()` or with uvicorn, or mount it in FastAPI.

    `uses` lists the topics on which it emits, the states that it updates and the agents that it
    calls. Further options are those of TypeScript's `agent()`, in snake_case.
    """

    def __init__(
        self,
        name: str,
        *,
        uses: Iterable["Topic[Any] | State[Any] | Agent | Remote"] = (),
        **options: Any,
    ) -> None:
        self.name = name
        self.uses = list(uses)
        self.options = options_of(options)
        self.capabilities: dict[str, Capability[Any, Any]] = {}
        self._senders: dict[str, dict[str, Any]] = {}
        self._posted: list[Topic[Any]] = []
        for used in self.uses:
            if not isinstance(used, Topic | State | Agent | Remote):
                raise TypeError(f"uses takes a Topic, a State, an Agent or a Remote, not {used!r}.")

    def call(self, **options: Any) -> Decorator:
        """Declares a capability that answers a caller who waits, and is not retried."""
        return self._declare(options_of(options))

    def task(self, *, durable: Any = True, **options: Any) -> Decorator:
        """Declares a durable capability, which is retried, and may wait for days."""
        return self._declare(options_of({"durable": durable, **options}))

    def on(self, topic: Topic[Any], **options: Any) -> Decorator:
        """Declares a listener. With `from_="all"`, it also gets the earlier events."""
        own = options_of(options)
        listening = {name: own.pop(name) for name in LISTENING if name in own}
        return self._declare({**own, "on": {"topic": topic.name, **listening}}, topic)

    def sender(
        self,
        name: str,
        events: Topic[Any] | Mapping[str, Topic[Any]],
        *,
        secret_env: str,
        signature: Literal["standard", "github", "stripe", "slack"] = "standard",
        tenant: str | None = None,
        per_tenant: str | None = None,
    ) -> None:
        """Declares who may post signed webhooks to the gateway's `/senders/<name>`.

        `events` is the topic of all events, or a topic for each kind. `secret_env` names the
        variable with the secret. `per_tenant` is the topics' parameter that must be the `tenant`.
        The sender takes effect through the mesh file that `plexus run --describe` generates.
        """
        kinds = events if isinstance(events, Mapping) else {"*": events}
        if not all(isinstance(one, Topic) for one in kinds.values()):
            raise TypeError(f"The sender {name} takes a Topic, or a Topic for each kind of event.")
        if name in self._senders:
            raise ValueError(f"The agent {self.name} has two senders named {name}.")
        options = {"signature": signature, "secret_env": secret_env}
        self._senders[name] = {
            **options_of({**options, "tenant": tenant, "per_tenant": per_tenant}),
            "events": {kind: one.name for kind, one in kinds.items()},
        }
        self._posted.extend(kinds.values())

    def _declare(self, options: dict[str, Any], topic: Topic[Any] | None = None) -> Decorator:
        def register(function: Handler[Input, Output]) -> Capability[Input, Output]:
            capability = Capability(function, self, options, topic)
            if self.capabilities.setdefault(capability.name, capability) is not capability:
                raise ValueError(f"The agent {self.name} has two handlers named {capability.name}.")
            return capability

        return register

    def describe(self) -> dict[str, Any]:
        """Returns the contracts, as the host reads them."""
        topics = [one for one in self.uses if isinstance(one, Topic)]
        states = [one for one in self.uses if isinstance(one, State)]
        agents = [one for one in self.uses if isinstance(one, Agent)]
        heard = [one.topic for agent in (self, *agents) for one in agent.capabilities.values()]
        return {
            "protocol": 2,
            "agent": self.name,
            **self._contract(),
            "topics": {one.name: one.describe() for one in (*self._posted, *heard, *topics) if one},
            **({"senders": self._senders} if self._senders else {}),
            "states": {one.name: one.describe() for one in states},
            "agents": {one.name: one._contract() for one in agents},
            "uses": {
                "topics": [one.name for one in topics],
                "states": [one.name for one in states],
                "agents": [one.name for one in agents],
                "remote": [one.name for one in self.uses if isinstance(one, Remote)],
            },
        }

    def _contract(self) -> dict[str, Any]:
        capabilities = {name: one.describe() for name, one in self.capabilities.items()}
        return {**self.options, "capabilities": capabilities}

    def run(self, **options: Any) -> None:
        """Serves on 127.0.0.1 at SERVICE_PORT with uvicorn, which gets the options.

        If SERVICE_DESCRIBE is set, it prints the description instead.
        """
        description = self.describe()  # raises for a contract that would lose a value
        if os.environ.get("SERVICE_DESCRIBE"):
            print(encode(description))
            return
        import uvicorn

        port = int(os.environ.get("SERVICE_PORT", "8000"))
        defaults: dict[str, Any] = {"port": port, "log_level": "warning", "access_log": False}
        uvicorn.run(self, **(defaults | options))

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            await _live(receive, send)
        elif scope["type"] == "http" and await admits(scope, send):
            name = scope["path"].removeprefix(scope.get("root_path", "")).strip("/")
            if scope["method"] == "POST" and name in self.capabilities:
                await execute(self.capabilities[name], receive, send)
            elif scope["method"] == "GET" and name == "":
                await respond(send, 200, self.describe())
            else:
                await respond(send, 404, f"The agent {self.name} has no handler named {name!r}.")


async def _live(receive: Receive, send: Send) -> None:
    await receive()
    if not os.environ.get("SERVICE_SECRET"):
        await send({"type": "lifespan.startup.failed", "message": NO_SECRET})
        return
    await send({"type": "lifespan.startup.complete"})
    await receive()
    await send({"type": "lifespan.shutdown.complete"})
