"""Gives a handler its results one at a time, so that a race has one winner in every execution."""

import asyncio
import hashlib
import heapq
import itertools
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import Context, ContextVar
from typing import Any, NamedTuple

from .threads import Threads

# A branch that polls with `asyncio.sleep(0)` never rests, and must not hold the others up.
MAX_TICKS = 1_000

_watching: ContextVar["Turns | None"] = ContextVar("turns", default=None)


class Turn(NamedTuple):
    place: int
    """The position in the stored order, or that order's length for a result that it lacks."""
    label: str
    name: str


class Turns:
    """Lets the handler run as far as it can, and then gives it the earliest result that it awaits.

    The host stores the labels of the results that have come while another branch was open.
    """

    def __init__(self, order: list[str], threads: Threads, at_rest: Callable[[], None]) -> None:
        self.unstored: list[str] = []
        self.held: set[asyncio.Future[None]] = set()
        """A future for each branch that awaits its turn or the end of a wait."""
        self._fetching: list[Turn] = []
        self._places = {label: place for place, label in enumerate(dict.fromkeys(order))}
        self._next_place = 0
        self._given: Counter[str] = Counter()
        self._ready: list[tuple[int, int, Turn, asyncio.Future[None]]] = []
        self._arrivals = itertools.count()
        self._threads = threads
        self._at_rest = at_rest
        self.is_watched = self._has_moved = self._is_looking = False
        # At its end, `asyncio.run` cancels the tasks that are left while no loop is running.
        self._loop = asyncio.get_running_loop()

    def watch(self) -> None:
        """After the first `notice`, notices each callback of this task and of those it starts."""
        _watching.set(self)

    def turn(self, name: str) -> Turn:
        """The label is a hash, because a key may be personal. Equal calls differ in their count."""
        label = hashlib.blake2b(f"{name} {self._given[name]}".encode(), digest_size=8).hexdigest()
        return Turn(self._places.get(label, len(self._places)), label, name)

    @contextmanager
    def fetch(self, turn: Turn) -> Iterator[None]:
        """Holds the later results back, while this one is on its way."""
        self._fetching.append(turn)
        try:
            yield
        finally:
            self._fetching.remove(turn)

    async def take(self, turn: Turn) -> None:
        """Returns when the handler may have the result."""
        future = asyncio.get_running_loop().create_future()
        heapq.heappush(self._ready, (turn.place, next(self._arrivals), turn, future))
        await self.hold(future)

    def notice(self) -> None:
        if not self.is_watched:  # a handler without a step or a wait pays nothing for this
            self.is_watched = True
            loop = self._loop
            if not isinstance(loop.call_soon, _Noticer):
                loop.call_soon = _Noticer(loop.call_soon)  # type: ignore[assignment,method-assign]
        self._has_moved = True
        if not self._is_looking:
            self._is_looking = True
            self._loop.call_soon(self._look, 0, context=Context())

    def _look(self, ticks: int) -> None:
        if self._has_moved and ticks < MAX_TICKS:
            self._has_moved = False
            self._loop.call_soon(self._look, ticks + 1)
            return
        self._is_looking = False
        while self._ready and self._ready[0][-1].done():  # its branch is canceled
            heapq.heappop(self._ready)
        if not self._ready or self._is_held(self._ready[0][0]):
            return self._at_rest()
        place, _, turn, future = heapq.heappop(self._ready)
        if place < len(self._places):
            self._next_place = max(self._next_place, place + 1)
        elif len(self.held) > 1 or self.is_busy():
            self.unstored.append(turn.label)
            self._next_place = place  # changed code may never ask for the remaining results
        self._given[turn.name] += 1
        future.set_result(None)

    def _is_held(self, place: int) -> bool:
        # The winner may first repeat what has no record: a thread, progress, or a step that fails.
        if place > self._next_place and self.is_busy():
            return True
        return any(one.place < place for one in self._fetching)

    def is_busy(self) -> bool:
        return bool(self._fetching) or self._threads.are_working()

    async def hold(self, future: asyncio.Future[None]) -> None:
        """Awaits the future. Whatever comes meanwhile has won a race against this branch."""
        self.held.add(future)
        self._threads.note_wait(future)
        self.notice()
        try:
            await future
        finally:
            self.held.discard(future)


class _Noticer:
    """Wraps the loop's method, because asyncio cannot say whether a group of tasks is at rest."""

    def __init__(self, original: Callable[..., asyncio.Handle]) -> None:
        self.original = original

    def __call__(self, *call: Any, context: Context | None = None) -> asyncio.Handle:
        handle = self.original(*call, context=context)
        turns = _watching.get() if context is None else context.get(_watching)
        if turns and turns.is_watched:
            turns.notice()
        return handle
