from functools import partial
from typing import Any

import plexus
from openai import pydantic_function_tool
from pydantic import BaseModel


class Message(BaseModel):
    customer: str
    text: str


class Refund(BaseModel):
    order: str


# The broker stores each ticket. A customer's tickets run in order, and customers side by side.
Tickets = plexus.Topic("tickets.{customer}", Message)
Replies = plexus.Topic("replies.{customer}", Message)
desk = plexus.Agent("desk", uses=[Replies])
tools = [pydantic_function_tool(Refund, name="refund", description="Refunds an order")]


async def refund(order: str, key: str) -> str:
    print(f"refunding {order}")  # call your shop here, with key as the idempotency key
    return f"Order {order} is refunded."


# The handler runs again after a crash or a wait. A step whose key has a record does not.
@desk.on(Tickets, from_="all", budget={"calls": 100})
async def answer(ticket: Message, context: plexus.Context) -> None:
    messages: list[Any] = [{"role": "user", "content": ticket.text}]
    for step in range(10):
        client = context.openai(key=["think", step])  # keeps its record if you reword the prompt
        reply = await client.chat.completions.create(model="desk", messages=messages, tools=tools)
        messages.append(said := reply.choices[0].message)
        if not said.tool_calls:
            return context.emit(Replies, Message(customer=ticket.customer, text=said.content or ""))
        for call in (one for one in said.tool_calls if one.type == "function"):
            order = Refund.model_validate_json(call.function.arguments).order
            result = "A person has refused the refund."
            if await context.ask(["approve", step, call.id], f"Refund order {order}?"):
                result = await context.effect(["refund", step, call.id], partial(refund, order))
            messages.append({"role": "tool", "tool_call_id": call.id, "content": result})
    raise plexus.FinalError("The model has not answered in ten steps.")


if __name__ == "__main__":
    desk.run()
