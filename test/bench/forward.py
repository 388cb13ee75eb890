"""A handler that does nothing but emit."""

import os
from typing import Any

import uvicorn
from fastapi import FastAPI

import plexus

app = FastAPI()


@plexus.handler(app, "/answer")
async def answer(ticket: dict[str, Any], context: plexus.Context) -> None:
    context.emit("replies.{customer}", ticket)


uvicorn.run(app, port=int(os.environ["SERVICE_PORT"]), log_level="warning")
