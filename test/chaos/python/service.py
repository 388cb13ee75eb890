"""Asks a model with a tool, asks a person, refunds, and asks the model again as a stream."""

import os
from typing import Any

import uvicorn
from fastapi import FastAPI
from openai import AsyncOpenAI

import plexus

app = FastAPI()
tools: Any = [{"type": "function", "function": {"name": "refund", "parameters": {"type": "object"}}}]


async def tell(path: str, **fields: Any) -> None:
    (await plexus.http.post(f"{os.environ['OUTSIDE']}/{path}", json=fields)).raise_for_status()


@plexus.handler(app, "/answer")
async def answer(ticket: dict[str, Any], context: plexus.Context) -> None:
    client = AsyncOpenAI(base_url=context.models, api_key=context.token, http_client=plexus.http)
    number = ticket["number"]
    messages: list[Any] = [{"role": "user", "content": f"Refund ticket-{number}."}]
    reply = await client.chat.completions.create(model="desk", messages=messages, tools=tools)
    await tell("received", call=f"{number} first", task=context.id)
    said = reply.choices[0].message
    assert said.tool_calls
    if await context.ask("approve", f"Refund ticket {number}?"):
        await context.effect("refund", lambda key: tell("refund", key=key, **ticket))
    await tell("received", call=f"{number} refund", task=context.id)
    messages += [said, *({"role": "tool", "tool_call_id": one.id, "content": "done"} for one in said.tool_calls)]
    stream = await client.chat.completions.create(model="desk", messages=messages, stream=True)
    assert "".join([chunk.choices[0].delta.content or "" async for chunk in stream])
    await tell("received", call=f"{number} second", task=context.id)
    context.emit("replies.{customer}", ticket)


uvicorn.run(app, port=int(os.environ["SERVICE_PORT"]), log_level="warning")
