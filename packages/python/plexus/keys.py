"""The keys of one execution's steps, and the records that the host has sent along for them."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from .errors import Error, FinalError
from .execution import Execution, within
from .values import encode

Perform = Callable[[dict[str, Any]], Awaitable[Any]]
WAITS = ("/questions", "/tasks", "/sleep")


class Keys:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        records = (*execution.work.get("open", ()), *execution.work.get("records", ()))
        self._records = {encode([one["route"], one["key"]]): one for one in records}
        self._taken: set[str] = set()
        self._attempts: dict[str, tuple[dict[str, Any], asyncio.Task[Any] | None]] = {}

    async def once(
        self,
        route: str,
        key: list[Any],
        request: dict[str, Any],
        perform: Perform,
        problem_of: Callable[[Any], str | None] = lambda _: None,
    ) -> Any:
        """Returns the recorded response, or else performs the step.

        The key is free again if the step fails, or if its branch is canceled. If `problem_of` finds
        a problem in a response, the host gets it, and the step waits for another response.
        """
        name = encode([route, key])
        if name in self._taken:
            raise FinalError(
                f"The handler has used the key {key[0]!r} twice. "
                f"Add what tells the steps apart, as in [{key[0]!r}, item.id]."
            )
        self._taken.add(name)
        execution, turn = self._execution, self._execution.turns.turn(name)

        async def send(body: dict[str, Any]) -> Any:
            self._records.pop(name, None)
            try:
                return await execution.step(self._attempt(name, body, perform), turn)
            except Error:
                if route in WAITS:  # a later execution gets the same failure, so it can win a race
                    await execution.take(turn)
                raise

        record = self._records.get(name)
        try:
            # The host must see the steps inside an effect, because a later execution skips them.
            if record and not within.get() and _is_unchanged(record.get("request", {}), request):
                response = record["response"]
            else:
                response = await send(request)
            while True:
                if "waiting" in response:
                    await execution.wait(name)
                    response = await send(request)
                elif problem := problem_of(response):
                    response = await send(request | {"problem": problem})
                else:
                    await execution.take(turn)
                    return response
        except BaseException:
            self._taken.discard(name)
            raise

    async def _attempt(self, name: str, request: dict[str, Any], perform: Perform) -> Any:
        """Joins the step of a canceled branch, which has gone on, as after `wait_for`."""
        asked, earlier = self._attempts.get(name, (None, None))
        self._attempts[name] = (request, asyncio.current_task())
        if earlier and asked == request:
            await asyncio.wait([earlier])
            has_result = not earlier.cancelled() and earlier.exception() is None
            if has_result and "waiting" not in earlier.result() and "problem" not in request:
                return earlier.result()
        return await perform(request)


def _is_unchanged(recorded: dict[str, Any], request: dict[str, Any]) -> bool:
    return all(request.get(name) == value for name, value in recorded.items())
