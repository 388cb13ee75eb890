"""mypy checks this file. Each `type: ignore` marks a mistake that it must find."""

from typing import assert_type

from pydantic import BaseModel

import plexus


class Line(BaseModel):
    cents: int


Lines = plexus.Topic("lines", Line)
Totals = plexus.State("totals", int)
desk = plexus.Agent("desk", uses=[Lines, Totals])


@desk.task()
async def count(line: Line, context: plexus.Context) -> int:
    return line.cents


@desk.on(Lines)
async def take(line: Line, context: plexus.Context) -> None:
    assert_type(await context.submit(count, line, key="a"), int)
    assert_type(await context.call(count, line), int)
    assert_type(await context.update(Totals, "all", lambda old: (old or 0) + 1, key="b"), int)
    assert_type(await context.effect("c", lambda key: line, returns=Line), Line)
    assert_type((await context.ask("d", "Sure?")).value, bool)
    assert_type((await context.ask("e", "Which?", returns=Line)).value, Line)
    assert_type((await plexus.testing.run(count, line)).output, int)
    await context.submit(count, "text", key="f")  # type: ignore[misc]
    context.emit(Lines, 1)  # type: ignore[misc]
