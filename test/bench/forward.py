"""A handler that does nothing but emit."""

from typing import Any

import plexus

desk = plexus.Agent("desk")


@desk.task()
async def answer(ticket: dict[str, Any], context: plexus.Context) -> None:
    context.emit("replies.{customer}", ticket)


desk.run()
