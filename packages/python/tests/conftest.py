import asyncio
import functools
import inspect
import json

import httpx
import pytest

import plexus
from plexus import execution


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    """Runs each async test in an event loop of its own, and fails one that hangs."""
    if inspect.iscoroutinefunction(test := pyfuncitem.obj):

        @functools.wraps(test)
        def run(**arguments):
            asyncio.run(asyncio.wait_for(test(**arguments), 20))

        pyfuncitem.obj = run


class Host:
    """Posts to the ASGI app as a host does. Each wait gets a 410, as do calls after a wait."""

    def __init__(self):
        self.requests = []
        self.sent = []
        self.canceled = asyncio.Event()
        self.closed = asyncio.Event()
        self.is_waiting = False

    def bodies(self, route):
        return [body for path, body in self.requests if path == route]

    async def answer(self, request):
        route, body = request.url.path, json.loads(request.content)
        if route != "/watch":  # which a timer sends, so it may come or not
            self.requests.append((route, body))
        for _ in range(10 + 5 * len(self.requests)):  # later requests are answered later
            await asyncio.sleep(0)
        if route == "/watch":
            await self.canceled.wait()
        if route in ("/questions", "/tasks", "/sleep"):
            self.is_waiting = True
        if self.is_waiting and route not in ("/effects/finish", "/watch"):
            return httpx.Response(410)
        return httpx.Response(200, json={"done": False, "idempotencyKey": "i", "result": 0} | body)

    async def execute(self, function, value=None, **more):
        agent = plexus.Agent("a")
        agent.task()(function)
        work = {"id": "1", "attempt": 1, "input": value, "token": "t", **more}
        work |= {"url": "http://host.invalid", "models": "http://host.invalid/v1"}
        unread = [{"type": "http.request", "body": json.dumps(work).encode()}]

        async def receive():
            if unread:
                return unread.pop()
            await self.closed.wait()
            return {"type": "http.disconnect"}

        async def send(message):
            self.sent.append(message)

        scope = {"type": "http", "method": "POST", "path": f"/{function.__name__}"}
        await agent(scope | {"headers": [(b"authorization", b"Bearer ours")]}, receive, send)
        return json.loads(self.sent[-1]["body"])


@pytest.fixture
def host(monkeypatch):
    host = Host()
    monkeypatch.setenv("SERVICE_SECRET", "ours")
    monkeypatch.setattr("plexus.serving.WATCH_AFTER_SECONDS", 0.01)
    for transport in (execution.network, execution._watches):
        monkeypatch.setattr(transport, "handle_async_request", host.answer)
    return host
