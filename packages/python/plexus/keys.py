"""The keys of one execution's steps, and the records that the host has sent along for them."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from .errors import FinalError
from .execution import Execution, within
from .values import encode


class Keys:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        records = execution.work.get("records", ())
        self._records = {encode([one["route"], one["key"]]): one for one in records}
        self._taken: set[str] = set()
        self._attempts: dict[str, tuple[dict[str, Any], asyncio.Task[Any] | None]] = {}

    async def once(
        self,
        route: str,
        key: list[Any],
        request: dict[str, Any],
        perform: Callable[[], Awaitable[Any]],
    ) -> Any:
        """Returns the recorded response, or else performs the step.

        The key is free again if the step fails, or if its branch is canceled.
        """
        name = encode([route, key])
        if name in self._taken:
            raise FinalError(
                f"The handler has used the key {key[0]!r} twice. "
                f"Add what tells the steps apart, as in [{key[0]!r}, item.id]."
            )
        self._taken.add(name)
        record = self._records.get(name)
        # The host must see the steps inside an effect, because a later execution skips them.
        if record and not within.get() and _is_unchanged(record.get("request", {}), request):
            return record["response"]
        try:
            return await self._execution.step(self._attempt(name, request, perform))
        except BaseException:
            self._taken.discard(name)
            raise

    async def _attempt(
        self, name: str, request: dict[str, Any], perform: Callable[[], Awaitable[Any]]
    ) -> Any:
        """Joins the step of a canceled branch, which has gone on, as after `wait_for`."""
        asked, earlier = self._attempts.get(name, (None, None))
        self._attempts[name] = (request, asyncio.current_task())
        if earlier and asked == request:
            await asyncio.wait([earlier])
            if not earlier.cancelled() and earlier.exception() is None:
                return earlier.result()
        return await perform()


def _is_unchanged(recorded: dict[str, Any], request: dict[str, Any]) -> bool:
    return all(request.get(name) == value for name, value in recorded.items())
