"""A service of 0.9.0. It runs on the helper that its template had, and on the package."""

import asyncio
import os

import uvicorn
from fastapi import FastAPI

import plexus

app = FastAPI()


async def slow(_key: str) -> str:
    await asyncio.sleep(0.3)
    print("slow effect")
    return "slow"


@plexus.handler(app, "/")
async def run(what: str, context: plexus.Context) -> object:
    if what == "hang":
        try:
            print("hanging")
            await asyncio.Event().wait()
        finally:
            print("canceled")
    if what == "call":
        return await context.call("stock", "take", 9)
    if what == "nest":
        first = await context.effect("außen", lambda _key: context.call("stock", "take", 1))
        await context.ask("ok", "Go on?")
        return [first, await context.call("stock", "take", 1)]
    try:
        await context.effect("divide", lambda _key: 1 / 0)
    except ZeroDivisionError:
        await context.effect("divide", lambda _key: 1)
    result, answer = await asyncio.gather(context.effect("slow", slow), context.ask("ok", "Go on?"))
    return [result, bool(answer)]


uvicorn.run(app, port=int(os.environ["SERVICE_PORT"]), log_level="warning")
