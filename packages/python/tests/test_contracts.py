"""A value is what its contract says, on each path out of a handler and in each execution."""

import copy
import itertools
import math
from dataclasses import dataclass, field
from datetime import datetime
from typing import Annotated, Any
from uuid import UUID, uuid4

import pytest
from pydantic import BaseModel, ConfigDict, Field, RootModel, SecretStr, model_validator
from typing_extensions import TypedDict

import plexus
from plexus.newer_fields import apply_update
from plexus.testing import run
from plexus.values import to_json


class Card(BaseModel):
    last: str


class StoredCard(Card):
    number: str = "4111"


class SecretCard(Card):
    number: SecretStr = SecretStr("4111")


class Unrelated(BaseModel):
    last: str
    number: str = "4111"


@dataclass
class Plain:
    last: str


@dataclass
class StoredPlain(Plain):
    number: str = "4111"


class Typed(TypedDict):
    last: str


class Pin(BaseModel):
    digits: int


CARD = {"last": "11"}
WIDE = {"last": "11", "number": "4111"}


@pytest.mark.parametrize("kind", [Card, Plain, Typed, Pin | Card, Card | None, RootModel[Card]])
@pytest.mark.parametrize(
    "value", [StoredCard(last="11"), Unrelated(last="11"), StoredPlain("11"), WIDE]
)
def test_only_the_declared_fields_are_written(kind, value):
    assert to_json(value, "it", kind) == CARD
    assert to_json({"a": [value]}, "it", dict[str, list[kind]]) == {"a": [CARD]}


def test_a_secret_outside_the_contract_is_left_out_and_not_refused():
    assert to_json(SecretCard(last="11"), "it", Card) == CARD


class Folder(BaseModel):
    card: Card
    inner: list["Folder"] = []


def test_a_recursive_model_is_written_by_its_type():
    given = {"card": WIDE, "inner": [Folder(card=StoredCard(last="11"))]}
    assert to_json(given, "it", Folder) == {"card": CARD, "inner": [{"card": CARD, "inner": []}]}


def test_a_generator_is_written_whole():
    assert to_json((one for one in [WIDE, WIDE]), "it", list[Card]) == [CARD, CARD]


@pytest.mark.parametrize("kind", [list[float], list[Any], list])
def test_nan_is_refused_whatever_the_type(kind):
    with pytest.raises(plexus.FinalError, match="JSON cannot hold"):
        to_json([math.nan], "it", kind)


async def test_no_request_and_no_response_has_an_undeclared_field(host):
    cards, row = plexus.Topic("cards", Card), Unrelated(last="11")
    bank = plexus.Agent("bank", uses=[cards, wallets := plexus.State("wallets", Card)])

    @bank.task()
    async def keep(card: Card, context) -> None:
        pass

    @bank.task()
    async def find(_, context) -> Card:
        await context.call(keep, row)
        await context.call("bank", "keep", WIDE)
        await context.submit(keep, row, key="keep")
        await context.update(wallets, "w", lambda _: row, key="set")
        return row

    async def leave(_, context) -> Card:
        context.emit(cards, row)
        await context.effect("typed", lambda _: row, returns=Card)
        await context.effect("dict", lambda _: WIDE, returns=Card)
        return row

    assert [given for _, given in (await run(find, None)).calls] == [CARD] * 3
    answer = await host.execute(leave)
    assert (answer["output"], answer["emit"][0]["value"]) == (CARD, CARD)
    assert [body["result"] for body in host.bodies("/effects/finish")] == [CARD] * 2
    assert apply_update(wallets, None, lambda _: row) == CARD


async def test_an_output_that_its_type_refuses_is_not_quoted(host):
    async def find(_, context) -> Card:
        return {"number": "4111"}

    error = (await host.execute(find))["error"]
    assert error["code"] == "INVALID_OUTPUT"
    assert "4111" not in str(error)


async def test_a_result_that_its_model_reshapes_is_parsed_once():
    class Weather(BaseModel):
        degrees: int

        @model_validator(mode="before")
        @classmethod
        def flatten(cls, data):
            return data["main"]

    async def look(_, context) -> int:
        found = await context.effect("look", lambda _: {"main": {"degrees": 7}}, returns=Weather)
        return found.degrees

    assert (await run(look, None)).output == 7


@dataclass
class Parcel:
    label: UUID = field(default_factory=uuid4)


class Order(BaseModel):
    model_config = ConfigDict(validate_by_name=True, extra="forbid")
    order_id: UUID = Field(default_factory=uuid4, alias="orderId")
    at: datetime = Field(default_factory=datetime.now)
    parcels: list[Parcel] = Field(default_factory=list)
    link: str = ""

    @model_validator(mode="after")
    def derive(self):
        self.link = f"/orders/{self.order_id}"
        return self


@pytest.mark.parametrize("given", [{}, {"order_id": str(uuid4()), "parcels": [{}, {}]}])
async def test_a_made_default_has_one_value_in_all_executions(given):
    shop, seen = plexus.Agent("shop"), []

    @shop.task()
    async def echo(order: Order, context) -> Order:
        return order

    @shop.task()
    async def take(order: Order, context) -> None:
        seen.append(
            [
                order,
                await context.effect("load", lambda _: given, returns=Order),
                (await context.ask("which", "Which?", returns=Order)).value,
                await context.submit(echo, given, key="echo"),
                await context.call(echo, given),
                await context.call(echo, given),
            ]
        )

    for children in ({}, {echo: given}):
        done = await run(take, given, answers={"which": given}, children=children)
        assert seen[-1] == seen[-2]
        assert done.effects == ["load"]
        assert len({one.order_id for one in seen[-1]}) == (1 if given else 6)


async def test_empty_collections_and_given_values_cost_no_record(host):
    async def take(order: Order, context) -> None:
        pass

    answer = await host.execute(take, {"orderId": str(uuid4()), "at": "2026-01-01T00:00:00"})
    assert "output" in answer
    assert host.requests == []


async def test_a_varying_default_that_cannot_be_read_back_is_refused():
    class Stamp(BaseModel):
        n: int = Field(default_factory=itertools.count(0.5).__next__)

    async def take(stamp: Stamp, context) -> None:
        pass

    with pytest.raises(plexus.FinalError, match="default of n would differ"):
        await run(take, {})


class Line(BaseModel):
    sku: str
    count: int = Field(1, alias="Count")


class Cart(BaseModel):
    lines: list[Line] = Field(alias="Lines")
    saved: dict[int, Line | Pin] = {}
    plain: Plain | None = None
    typed: Typed | None = None


A, B = {"sku": "a", "Count": 1, "gift": True}, {"sku": "b", "Count": 1, "note": {"to": "Ada"}}
CART = {"Lines": [A, B], "saved": {"7": A}, "plain": WIDE, "typed": WIDE, "coupon": "X"}
Carts = plexus.State("carts", Cart)


def test_an_update_keeps_each_newer_field_with_its_object(caplog):
    def change(old):
        assert old.lines[0] == Line(sku="a")
        lines = [Line(sku="c"), old.lines[1].model_copy(update={"count": 2}), old.lines[0]]
        return Cart(Lines=lines, saved=old.saved, plain=copy.copy(old.plain), typed=old.typed)

    # pydantic builds a TypedDict anew when it validates one.
    lines = [{"sku": "c", "Count": 1}, B | {"Count": 2}, A]
    assert apply_update(Carts, CART, change) == CART | {"Lines": lines, "typed": CARD}
    assert "erases the field typed.number," in caplog.text


def test_an_update_that_removes_an_object_does_not_warn(caplog):
    def change(old):
        old.lines.remove(Line(sku="a"))
        return old.model_copy(deep=True)

    assert apply_update(Carts, CART, change) == CART | {"Lines": [B]}
    assert caplog.text == ""


@dataclass(slots=True, frozen=True)
class Slotted:
    last: str


@pytest.mark.parametrize("kind", [Card, Plain, Typed, Pin | Card])
def test_the_newer_fields_at_the_top_stay_in_a_new_object(kind):
    changed = apply_update(plexus.State("cards", kind), WIDE, lambda _: {"last": "22"})
    assert changed == WIDE | {"last": "22"}


def test_a_dataclass_that_cannot_hold_a_newer_field_does_not_erase_it():
    state = plexus.State("cards", Slotted)
    assert apply_update(state, CARD, lambda old: old) == CARD
    with pytest.raises(TypeError, match="Remove slots=True"):
        apply_update(state, WIDE, lambda old: old)


def test_newer_fields_do_not_choose_the_option_of_a_union():
    class Empty(BaseModel):
        pass

    def change(old):
        assert isinstance(old, Card)
        return old

    assert apply_update(plexus.State("cards", Empty | Card), WIDE, change) == WIDE


def test_another_option_of_a_union_and_a_dict_get_no_old_fields():
    state = plexus.State("cards", Pin | Card)
    assert apply_update(state, WIDE, lambda _: Pin(digits=1)) == {"digits": 1}
    assert apply_update(plexus.State("names", dict[str, str]), WIDE, lambda _: CARD) == CARD


@pytest.mark.parametrize("keys", [[3, 1], ["a", "1"], [4294967295, 4294967294]])
async def test_a_dict_that_the_host_would_reorder_is_refused(keys):
    async def rank(_, context):
        return {"by": [dict.fromkeys(keys)]}

    with pytest.raises(plexus.FinalError, match=r"at by\.0 would lose its order"):
        await run(rank, None)


@pytest.mark.parametrize("keys", [[2, 10, "b", "a"], [-1, -2], ["02", "01"], [2**33, 2**32]])
def test_a_dict_that_arrives_unharmed_is_not_refused(keys):
    assert list(to_json(dict.fromkeys(keys), "it")) == [str(key) for key in keys]


def test_the_order_of_a_models_fields_does_not_count():
    class Counts(BaseModel):
        missing: Annotated[int, Field(alias="404")] = 1
        found: Annotated[int, Field(alias="200")] = 2

    assert to_json([Counts()], "it", list[Counts]) == [{"404": 1, "200": 2}]


async def test_a_result_that_looks_like_the_record_of_a_text_is_unchanged():
    async def load(_, context):
        return await context.effect("load", lambda _: {"plexus.json": "1"})

    assert (await run(load, None)).output == {"plexus.json": "1"}
