"""Finds the threads that a handler starts, because Python cannot cancel one."""

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from contextvars import Context, ContextVar
from typing import Any

started: ContextVar["Threads | None"] = ContextVar("threads", default=None)
# False in a coroutine that a thread has handed to the loop.
_is_of_loop: ContextVar[bool] = ContextVar("is_of_loop", default=False)


class Threads:
    """Keeps each job of `to_thread` and `run_in_executor`, until it really has ended."""

    def __init__(self) -> None:
        self.jobs: set[asyncio.Future[Any]] = set()
        self._blocking: set[asyncio.Future[None]] = set()

    def collect(self) -> None:
        """Applies to the current task, and to the tasks that it starts from now on."""
        started.set(self)
        _is_of_loop.set(True)
        loop = asyncio.get_running_loop()
        if not isinstance(loop.run_in_executor, _Collector):
            loop.run_in_executor = _Collector(loop.run_in_executor)  # type: ignore[assignment,method-assign]

    def note_wait(self, future: asyncio.Future[None]) -> None:
        """If a thread has asked for this wait, it is blocked until the future is done."""
        if not _is_of_loop.get():
            self._blocking.add(future)
            future.add_done_callback(self._blocking.discard)

    def are_working(self) -> bool:
        return len(self.jobs) > len(self._blocking)


class _Collector:
    """Wraps the loop's method, and not its default executor, which the app may have chosen."""

    def __init__(self, original: Callable[..., asyncio.Future[Any]]) -> None:
        self.original = original

    def __call__(
        self, executor: Executor | None, func: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        threads = started.get()
        if threads is None:
            return self.original(executor, func, *args)
        # `to_thread` passes `partial(context.run, ...)`, with a copy of the task's context.
        if isinstance(copy := getattr(getattr(func, "func", None), "__self__", None), Context):
            copy.run(_is_of_loop.set, False)
        awaited: list[asyncio.Future[Any]] = []

        def unless_canceled(*args: Any) -> Any:
            return None if awaited and awaited[0].cancelled() else func(*args)

        is_thread = executor is None or isinstance(executor, ThreadPoolExecutor)
        job = self.original(executor, unless_canceled if is_thread else func, *args)
        threads.jobs.add(job)
        job.add_done_callback(threads.jobs.discard)
        awaited.append(asyncio.shield(job))
        return awaited[0]
