"""Handlers whose branches go on while another one waits."""

import asyncio
from datetime import timedelta

from pydantic import BaseModel, field_validator

import plexus

desk = plexus.Agent("desk")


@desk.task()
async def escalate(name: str, context: plexus.Context) -> list[object]:
    async def wait() -> None:
        await context.progress("Waiting")  # has no record, so each execution sends it again
        await context.sleep("nap", timedelta(milliseconds=300))

    ask = asyncio.create_task(context.ask("approve", "Approve?"))
    nap = asyncio.create_task(wait())
    done, _ = await asyncio.wait({ask, nap}, return_when=asyncio.FIRST_COMPLETED)
    ask.cancel()
    winner = "person" if ask in done else "time"
    await context.effect(winner, lambda _key: print("effect", name, winner))
    if name == "twice":
        await context.ask("check", "Check?")
    return [winner, name == "twice" and (await context.ask("close", "Close?")).value]


@desk.task()
async def echo(text: str, context: plexus.Context) -> str:
    return text


@desk.task()
async def branches(_: str, context: plexus.Context) -> list[object]:
    has_ended = asyncio.Event()

    async def quick() -> str:
        first = await context.submit(echo, "a", key="first")
        await asyncio.to_thread(str)
        await context.effect("between", lambda _key: print("effect between"))
        await context.sleep("nap", timedelta(milliseconds=200))
        second = await context.submit(echo, first + "b", key="second")
        has_ended.set()
        return second

    slow = context.effect("slow", lambda _key: has_ended.wait())
    second, _slow, answer = await asyncio.gather(quick(), slow, context.ask("go", "Go?"))
    return [second, answer.value]


class Pairs(BaseModel):
    socks: int

    @field_validator("socks")
    @classmethod
    def even(cls, socks: int) -> int:
        if socks % 2:
            raise ValueError("must be even")
        return socks


@desk.on(plexus.Topic("drawers", str), from_="all")
async def count(_: str, context: plexus.Context) -> None:
    print("socks", (await context.ask("count", "How many?", returns=Pairs)).value.socks)


@desk.task()
async def survey(size: int, context: plexus.Context) -> int:
    asks = (context.ask(["item", n], f"Item {n}?") for n in range(size))
    try:
        answers = await asyncio.gather(*asks)
    except asyncio.CancelledError:
        print("waits")
        raise
    return sum(one.value for one in answers)


desk.run()
