"""Finds the threads that a handler starts, because Python cannot cancel one."""

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from contextvars import ContextVar
from typing import Any

started: ContextVar[set[asyncio.Future[Any]] | None] = ContextVar("threads", default=None)


def collect_threads(threads: set[asyncio.Future[Any]]) -> None:
    """Keeps each job of `to_thread` and `run_in_executor` in the set, until it really has ended.

    It applies to the current task, and to the tasks that it starts from now on.
    """
    started.set(threads)
    loop = asyncio.get_running_loop()
    if not isinstance(loop.run_in_executor, _Collector):
        loop.run_in_executor = _Collector(loop.run_in_executor)  # type: ignore[assignment,method-assign]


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
        awaited: list[asyncio.Future[Any]] = []

        def unless_canceled(*args: Any) -> Any:
            return None if awaited and awaited[0].cancelled() else func(*args)

        is_thread = executor is None or isinstance(executor, ThreadPoolExecutor)
        job = self.original(executor, unless_canceled if is_thread else func, *args)
        threads.add(job)
        job.add_done_callback(threads.discard)
        awaited.append(asyncio.shield(job))
        return awaited[0]
