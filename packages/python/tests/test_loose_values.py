"""Values that do not quite have their declared types, and models whose validators change them."""

import asyncio
from collections.abc import Iterable
from decimal import Decimal
from uuid import UUID, uuid4

import pytest
from pydantic import BaseModel, ConfigDict, Field, field_validator, model_validator

import plexus
from plexus.defaults import _made
from plexus.newer_fields import apply_update
from plexus.testing import run
from plexus.values import from_json, to_json


class Price(BaseModel):
    cents: int
    fee: Decimal = 0
    labels: dict[str, int] | None = None

    @field_validator("cents")
    @classmethod
    def in_cents(cls, euros):
        return euros * 100


@pytest.mark.parametrize("labels", [None, {"a": 1}])
def test_a_loose_default_does_not_run_a_validator_twice(labels):
    assert to_json([Price(cents=5, labels=labels)], "it", list[Price])[0]["cents"] == 500


def test_a_loose_default_does_not_demand_an_excluded_field():
    class Login(BaseModel):
        token: str = Field(exclude=True)
        tags: list[str] = ()

    assert to_json(Login(token="secret"), "it", Login) == {"tags": []}


def test_an_iterator_is_written_by_its_declared_type():
    class User(BaseModel):
        name: str

    rows = iter([{"name": "ada", "hash": "secret"}])
    assert to_json(rows, "it", Iterable[User]) == [{"name": "ada"}]


def test_an_update_drops_a_former_name_that_would_undo_it_and_keeps_a_newer_field():
    class Person(BaseModel):
        first: str

        @model_validator(mode="before")
        @classmethod
        def renamed(cls, given):
            return {**given, "first": given["name"]} if "name" in given else given

    stored = {"name": "old", "frozen": True}
    after = apply_update(
        plexus.State("people", Person), stored, lambda one: one.model_copy(update={"first": "new"})
    )
    assert after == {"first": "new", "frozen": True}


class Item(BaseModel):
    id: UUID = Field(default_factory=uuid4)


def test_a_default_inside_a_field_that_is_given_by_another_name_is_found():
    class Order(BaseModel):
        model_config = ConfigDict(populate_by_name=True)
        the_item: Item = Field(alias="theItem")

    given = {"the_item": {}}
    assert [path for path, _ in _made(Order, given, from_json(Order, given))] == [
        ("the_item", "id")
    ]


def test_recording_a_default_leaves_an_iterable_field_whole():
    class Batch(Item):
        numbers: Iterable[int]

    async def add(_, context):
        batch = await context.effect("load", lambda key: {"numbers": [1, 2]}, returns=Batch)
        return sum(batch.numbers)

    assert asyncio.run(run(add, None)).output == 3
