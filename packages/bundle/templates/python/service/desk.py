import os
from functools import partial
from typing import Any

import uvicorn
from fastapi import FastAPI
from openai import AsyncOpenAI, pydantic_function_tool

import plexus
from models import Refund, Reply, Ticket

app = FastAPI()
tools = [pydantic_function_tool(Refund, name="refund", description="Refunds an order")]


async def refund(order: str, key: str) -> str:
    print(f"refunding {order}")  # call your shop here, with key as the idempotency key
    return f"Order {order} is refunded."


@plexus.handler(app, "/answer")  # runs again after a crash or a wait, but no recorded step does
async def answer(ticket: Ticket, context: plexus.Context) -> None:
    client = AsyncOpenAI(base_url=context.models, api_key=context.token, http_client=plexus.http)
    messages: list[Any] = [{"role": "user", "content": ticket.text}]
    for step in range(10):
        reply = await client.chat.completions.create(model="desk", messages=messages, tools=tools)
        messages.append(said := reply.choices[0].message)
        if not said.tool_calls:
            value = Reply(customer=ticket.customer, text=said.content or "")
            return context.emit("replies.{customer}", value)
        for call in (one for one in said.tool_calls if one.type == "function"):
            order = Refund.model_validate_json(call.function.arguments).order
            result = "A person has refused the refund."
            if await context.ask(["approve", step, call.id], f"Refund order {order}?"):
                result = await context.effect(["refund", step, call.id], partial(refund, order))
            messages.append({"role": "tool", "tool_call_id": call.id, "content": result})
    raise RuntimeError("The model has not answered in ten steps.")


uvicorn.run(app, port=int(os.environ["SERVICE_PORT"]), log_level="warning")
