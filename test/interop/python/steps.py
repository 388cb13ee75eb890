"""Uses each step of the context, under a TaskGroup and inside FastAPI."""

import asyncio
import os
from datetime import timedelta

import uvicorn
from fastapi import FastAPI
from pydantic import BaseModel

import plexus


class Choice(BaseModel):
    factor: int


Sums = plexus.State("sums", int)
counter = plexus.Agent("counter", uses=[Sums, plexus.Remote("stock")])


@counter.task()
async def square(number: int, context: plexus.Context) -> int:
    if number < 0:
        raise plexus.FinalError("It is negative.")
    await context.update(Sums, "squares", lambda old: (old or 0) + number**2, key="add")
    return number**2


@counter.task()
async def total(numbers: list[int], context: plexus.Context) -> list[object]:
    async def squared(number: int) -> int:
        try:
            return await context.submit(square, number, key=["square", number])
        except plexus.Error as error:
            return await context.effect("report", lambda _key, said=error: print(said) or 0)

    async with asyncio.TaskGroup() as group:
        squares = [group.create_task(squared(number)) for number in numbers]
        group.create_task(context.sleep("pause", timedelta(milliseconds=200)))
    await context.progress(0.5, "squared")
    stock = await context.command("stock", "bolts", "add", 2, key="stock")
    choice = await context.ask("factor", "Times?", returns=Choice, remind=timedelta(hours=1))
    return [sum(one.result() for one in squares) * choice.value.factor, stock, choice.by]


app = FastAPI()
app.mount("/counter", counter)
uvicorn.run(app, port=int(os.environ["SERVICE_PORT"]), log_level="warning")
