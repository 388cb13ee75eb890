import json
from datetime import date, timedelta

import httpx
import pytest
from fastapi import FastAPI
from pydantic import BaseModel

import plexus


class Visit(BaseModel, strict=True):
    page_id: str
    day: date


Visits = plexus.Topic("visits.{page_id}", Visit, durable={"max_bytes": 9, "keep": timedelta(1)})
Counts = plexus.State("counts", int)
calendar = plexus.Agent("calendar")
site = plexus.Agent("site", uses=[Counts, calendar, plexus.Remote("mail")])


@calendar.call(read_only=True, timeout=timedelta(seconds=2))
async def weekday(visit: Visit, context: plexus.Context) -> int:
    """Counts from Monday."""
    return visit.day.weekday()


@site.on(Visits, from_="all", where={"page_id": "home"}, timeout="1m")
async def count(visit, context):
    return visit.day.year


def client(app, secret="ours"):
    headers = {"authorization": f"Bearer {secret}"}
    transport = httpx.ASGITransport(app)
    return httpx.AsyncClient(transport=transport, base_url="http://app.invalid", headers=headers)


def work(day):
    value = {"page_id": "home", "day": day}
    return {"id": "1", "attempt": 1, "input": value, "url": "", "models": "", "token": ""}


def test_the_description_has_the_names_and_units_of_typescript(monkeypatch, capsys):
    monkeypatch.setenv("SERVICE_DESCRIBE", "1")
    site.run()
    described = json.loads(capsys.readouterr().out)
    on = {"topic": "visits.{page_id}", "from": "all", "where": {"page_id": "home"}}
    assert described["capabilities"] == {"count": {"on": on, "timeout": "1m"}}
    assert described["topics"]["visits.{page_id}"]["durable"] == {"maxBytes": 9, "keep": 86_400_000}
    assert described["agents"]["calendar"]["capabilities"]["weekday"] == {
        "description": "Counts from Monday.",
        "readOnly": True,
        "timeout": 2_000,
        "input": Visit.model_json_schema(),
        "output": {"type": "integer"},
    }
    uses = {"topics": [], "states": ["counts"], "agents": ["calendar"], "remote": ["mail"]}
    assert described["uses"] == uses


async def test_an_agent_and_a_single_handler_work_inside_fastapi(host):
    app = FastAPI()
    app.mount("/in/site", site)
    plexus.handler(app, "/single")(weekday.function)
    assert (await client(app).get("/in/site/")).json()["agent"] == "site"
    for path, output in (("/in/site/count", 2027), ("/single", 4)):
        response = await client(app).post(path, json=work("2027-01-01"))
        assert response.json() == {"output": output, "emit": []}
        assert (await client(app, "theirs").post(path, json={})).status_code == 401
    assert (await client(app).post("/in/site/other", json={})).status_code == 404


async def test_an_input_that_pydantic_refuses_is_invalid(host):
    response = await client(site).post("/count", json=work("never"))
    assert response.json()["error"]["code"] == "INVALID_INPUT"


async def test_the_headers_leave_before_the_handler_starts(host):
    async def look(_, context):
        return dict(host.sent[0]["headers"])[b"plexus-protocol"].decode()

    assert (await host.execute(look))["output"] == "2"


async def test_without_a_secret_nothing_is_served(monkeypatch):
    monkeypatch.setenv("SERVICE_SECRET", "")
    sent = []

    async def receive():
        return {"type": "lifespan.startup"}

    async def send(message):
        sent.append(message["type"])

    await site({"type": "lifespan"}, receive, send)
    assert sent == ["lifespan.startup.failed"]
    assert (await client(site, "").get("/")).status_code == 503


def test_a_blocking_handler_and_a_second_of_one_name_are_refused():
    with pytest.raises(TypeError, match="async def"):
        site.task()(lambda value, context: None)
    with pytest.raises(ValueError, match="two handlers named count"):
        site.task()(count.function)


def test_a_sender_is_described_with_its_topics_and_refused_a_second_time():
    shop, returns = plexus.Agent("shop"), plexus.Topic("returns", str)
    shop.sender("web", {"order_returned": returns}, secret_env="KEY", signature="stripe")
    described = shop.describe()
    events = {"order_returned": returns.name}
    assert described["senders"] == {
        "web": {"signature": "stripe", "secretEnv": "KEY", "events": events}
    }
    assert (list(described["topics"]), described["uses"]["topics"]) == ([returns.name], [])
    with pytest.raises(ValueError, match="two senders named web"):
        shop.sender("web", returns, secret_env="KEY")
    with pytest.raises(TypeError, match="takes a Topic"):
        shop.sender("app", "returns", secret_env="KEY")
