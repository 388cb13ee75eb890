import asyncio
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated

import pytest
from pydantic import (
    AliasChoices,
    Base64Bytes,
    BaseModel,
    Field,
    PlainSerializer,
    SecretBytes,
    SecretStr,
    create_model,
)
from pydantic.dataclasses import dataclass as checked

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
        (dict[str, Letter], {"a": Letter(text=b"Dear", seal=b"//77")}),
        (tuple[bytes, Letter], (BINARY, Letter(text=b"Dear", seal=b"//77"))),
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


def model(kind, field=..., **config):
    return create_model("Login", __config__=config, user=(kind, field))


@checked
class Renamed:
    user: str = Field("", serialization_alias="userName")


@pytest.mark.parametrize(
    ("kind", "said"),
    [
        (SecretStr, "asterisks"),
        (list[model(SecretBytes | None)], "Login cannot travel"),
        (model(str, Field("", validation_alias="userName")), "user of Login is written as 'user'"),
        (dict[str, model(str, Field("", serialization_alias="userName"))], "lose its value"),
        (Renamed, "lose its value"),
    ],
)
def test_a_type_that_would_lose_a_value_is_refused_before_anything_runs(kind, said):
    async def fetch(_, context):
        await context.effect("fetch", lambda key: 1 / 0, returns=kind)

    with pytest.raises(plexus.FinalError, match=said):
        plexus.Agent("a", uses=[plexus.State("logins", kind)]).describe()
    with pytest.raises(plexus.FinalError, match=said):
        asyncio.run(run(fetch, None))


@pytest.mark.parametrize(
    "kind",
    [
        model(str, Field(alias="userName")),
        model(str, Field(validation_alias=AliasChoices("userName", "user"))),
        model(str, Field(validation_alias="userName"), populate_by_name=True),
        model(Annotated[SecretStr, PlainSerializer(lambda one: one.get_secret_value())]),
    ],
)
def test_a_model_that_reads_what_it_writes_arrives_whole(kind):
    value = kind(user="ada", userName="ada")

    async def fetch(_, context):
        return await context.effect("fetch", lambda key: value, returns=kind) == value

    assert asyncio.run(run(fetch, None)).output


def test_a_secret_in_an_untyped_value_is_refused_but_asterisks_are_not():
    async def leak(masked, context):
        return {"logins": ["*" * 10 if masked else model(SecretStr)(user="ada")]}

    assert asyncio.run(run(leak, True)).output
    with pytest.raises(plexus.FinalError, match="asterisks"):
        asyncio.run(run(leak, False))
