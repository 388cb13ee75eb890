"""An older version of a shop, whose values cross a real host."""

from datetime import timedelta
from uuid import UUID, uuid4

from pydantic import BaseModel, Field

import plexus


class Line(BaseModel):
    sku: str


class Cart(BaseModel):
    lines: list[Line]


class Order(BaseModel):
    id: UUID = Field(default_factory=uuid4)


Carts = plexus.State("carts", Cart)
shop = plexus.Agent("shop", uses=[Carts])


@shop.task()
async def turn(order: Order, context: plexus.Context) -> list[object]:
    before = await context.effect("id", lambda _: order.id, returns=UUID)
    ranks = await context.effect("rank", lambda _: {30: 1, 4: 2, 100: 3}, returns=dict[int, int])
    await context.update(Carts, "c", lambda old: Cart(lines=old.lines[::-1]), key="turn")
    await context.ask("go", "Go on?", expires=timedelta(hours=1), otherwise=False)
    return [before == order.id, list(ranks)]


@shop.call()
async def version(order: Order, context: plexus.Context) -> int | None:
    return order.id.version


shop.run()
