"""Handlers that outlive their execution, end their process or fail in Python's own ways."""

import asyncio
import os
import socket
import time
from pathlib import Path

import httpx

import plexus

shop = plexus.Agent("shop")
tried: set[str] = set()


@shop.task()
async def print_label(job: dict[str, str], context: plexus.Context) -> bool:
    """The first execution for a file takes a second. A later one says whether that has ended."""
    done = Path(job["file"])
    if job["file"] in tried:
        return await asyncio.to_thread(done.exists)
    tried.add(job["file"])
    print("printing", job["file"])
    try:
        await asyncio.to_thread(lambda: (time.sleep(1.2), done.touch()))
    finally:
        print("leaving", job["file"])
    return True


@shop.task()
async def scan(page: str, context: plexus.Context) -> str:
    await asyncio.sleep(0.1 if page == "corrupt" else 0.3)
    if page == "corrupt":
        os._exit(1)
    return page


@shop.task()
async def ship(fault: str, context: plexus.Context) -> str:
    """Fails once for each fault."""
    if fault in tried:
        return "shipped"
    tried.add(fault)
    if fault == "final":
        raise plexus.FinalError("No such street.")
    if fault == "connect timeout":
        raise httpx.ConnectTimeout("")
    async with asyncio.TaskGroup() as group:
        group.create_task(book(fault))
    return "shipped"


@shop.task()
async def echo(text: str, context: plexus.Context) -> str:
    return text.encode().decode()


async def book(fault: str) -> None:
    try:
        if fault == "refused":
            with socket.socket() as unused:
                unused.bind(("127.0.0.1", 0))
                socket.create_connection(unused.getsockname())
        elif fault.isdigit():
            request = httpx.Request("POST", "http://carrier.test/parcels")
            httpx.Response(int(fault), request=request).raise_for_status()
    except Exception as error:
        raise LookupError("No carrier has the parcel.") from error


shop.run()
