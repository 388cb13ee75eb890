"""Runs a handler in a test, without a broker or a host."""

from collections.abc import Mapping
from typing import Any

from ..contracts import Capability, Handler, Input, Output, State
from ..values import from_json, to_json
from .host import Host
from .world import Run, World

__all__ = ["Run", "run"]


async def run(
    handler: Capability[Input, Output] | Handler[Input, Output],
    value: Input,
    *,
    answers: Mapping[Any, Any] | None = None,
    children: Mapping[Any, Any] | None = None,
    models: Mapping[Any, Any] | list[Any] | None = None,
    states: Mapping[State[Any], Mapping[str, Any]] | None = None,
    tenant: str | None = None,
) -> Run[Output]:
    """Runs a handler to its end, and then again with its records, as after a crash.

    Raises the handler's own error, or `AssertionError` if something is not supplied, or if the
    second execution would repeat an effect, a question, a child or a model call. No time passes.

    - `answers` has a value or an `Answer` for each question. It comes before any sleep ends.
      A question that is left out stays open while shorter sleeps end, and then expires.
    - `children` has the output or the `plexus.Error` of a capability, or of a name such as
      "account.debit". A capability in Python that is left out really runs.
    - `models` has the replies by their keys, or in a list. A reply is a text, a pydantic model,
      a message with a "role", or else the whole body of the response.
    - `states` has the first values, by their ids.

    A key is a name, or a tuple of a name and ids. Each supplied value may also be a function of
    the question, the input or the request.
    """
    capability = handler if isinstance(handler, Capability) else Capability(handler)
    result: Run[Output] = Run(states={state: dict(one) for state, one in (states or {}).items()})
    replies = list(models) if isinstance(models, list) else dict(models or {})
    world = World(result, answers or {}, children or {}, replies, tenant)
    output = await Host(world, capability).run_twice(to_json(value, "the input"))
    result.output = from_json(capability.output, output)
    return result
