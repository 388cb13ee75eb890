import asyncio
from dataclasses import dataclass
from datetime import timedelta

import pytest
from pydantic import Base64Bytes, BaseModel

import plexus
from plexus.testing import run

BINARY = b"%PDF\xff\xfe\xfb"


@dataclass
class Scan:
    page: bytes


class Letter(BaseModel):
    text: bytes
    seal: Base64Bytes


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (bytes, BINARY),
        (list[bytes], [BINARY]),
        (Scan, Scan(BINARY)),
        (Letter, Letter(text=b"Dear", seal=b"//77")),
    ],
)
def test_bytes_come_back_from_a_record_unchanged(kind, value):
    async def fetch(_, context):
        return await context.effect("fetch", lambda key: value, returns=kind) == value

    assert asyncio.run(run(fetch, None)).output


@pytest.mark.parametrize(
    "options",
    [
        lambda one: {"delete_unhandled_after": one},
        lambda one: {"debounce": one},
        lambda one: {"debounce": {"wait": one}},
        lambda one: {"throttle": {"limit": 5, "per": one}},
        lambda one: {"retry": {"attempts": 5, "first": one}},
        lambda one: {"retry": {"max": one}},
        lambda one: {"gather": {"quiet": one}},
        lambda one: {"gather": {"at_most": one}},
        lambda one: {"budget": {"calls": 5, "time": one}},
    ],
)
def test_no_option_takes_seconds_for_milliseconds(options):
    plexus.Agent("a").task(durable=options(timedelta(days=1)))
    with pytest.raises(plexus.FinalError, match="has no unit"):
        plexus.Agent("a").task(durable=options(86_400))


def test_the_start_of_a_listener_is_no_duration():
    @plexus.Agent("a").on(plexus.Topic("ticks", int), from_={"time": 1_800_000_000_000})
    async def count(tick, context):
        pass

    assert count.describe()["on"]["from"] == {"time": 1_800_000_000_000}
