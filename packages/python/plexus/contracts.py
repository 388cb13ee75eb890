"""What an agent offers and uses. Each contract describes itself to the host in JSON Schema."""

import inspect
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any, Generic, TypeVar, get_type_hints

from .values import adapter, options_of

if TYPE_CHECKING:
    from .agent import Agent
    from .context import Context

Value = TypeVar("Value")
Input = TypeVar("Input")
Output = TypeVar("Output")
Handler = Callable[[Input, "Context"], Coroutine[Any, Any, Output]]


class Topic(Generic[Value]):
    """Events of one model. Each `{field}` in the name is a field of it, and part of the key."""

    def __init__(
        self, name: str, model: type[Value], *, durable: Any = True, **options: Any
    ) -> None:
        self.name = name
        self.model = model
        self.options = options_of({"durable": durable or None, **options})

    def describe(self) -> dict[str, Any]:
        return {"schema": adapter(self.model).json_schema(), **self.options}


class State(Generic[Value]):
    """Values of one model, each under an id, which `Context.update` changes."""

    def __init__(self, name: str, model: type[Value], **options: Any) -> None:
        self.name = name
        self.model = model
        self.options = options_of(options)

    def describe(self) -> dict[str, Any]:
        return {"schema": adapter(self.model).json_schema(), **self.options}


@dataclass(frozen=True)
class Remote:
    """An agent or an entity that is declared elsewhere, such as in TypeScript."""

    name: str


class Capability(Generic[Input, Output]):
    """A handler with its contract, which its type hints give. Pass it to `submit` or `call`."""

    def __init__(
        self,
        function: Handler[Input, Output],
        agent: "Agent | None" = None,
        options: dict[str, Any] | None = None,
        topic: Topic[Any] | None = None,
    ) -> None:
        self.name = function.__name__
        parameters = list(inspect.signature(function).parameters)
        if not inspect.iscoroutinefunction(function) or len(parameters) < 2:
            raise TypeError(
                f"Write the handler as `async def {self.name}(value, context)`, "
                "and run blocking code with asyncio.to_thread."
            )
        self.function = function
        self.agent = agent
        self.options = options or {}
        self.topic = topic
        self._parameter = parameters[0]

    # The hints are read late, because they may name a model that is defined further down.
    @cached_property
    def input(self) -> Any:
        hints = get_type_hints(self.function, include_extras=True)
        return hints.get(self._parameter, self.topic.model if self.topic else Any)

    @cached_property
    def output(self) -> Any:
        return get_type_hints(self.function, include_extras=True).get("return", Any)

    def describe(self) -> dict[str, Any]:
        described = {**options_of({"description": inspect.getdoc(self.function)}), **self.options}
        if self.topic is None:
            described["input"] = adapter(self.input).json_schema()
            described["output"] = adapter(self.output).json_schema(mode="serialization")
        return described
