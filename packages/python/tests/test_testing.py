import asyncio
import contextlib
import itertools
from datetime import timedelta

import pytest
from pydantic import BaseModel, PositiveInt

import plexus
from plexus.testing import run


class Order(BaseModel):
    shop: str
    items: list[int]


class Note(BaseModel):
    text: str


Orders = plexus.Topic("orders.{shop}", Order)
Notes = plexus.Topic("notes", Note)
Sums = plexus.State("sums", int)
store = plexus.Agent("store", uses=[Notes, Sums, plexus.Remote("till")])


@store.task()
async def price(item: int, context: plexus.Context) -> int:
    if item < 0:
        raise plexus.Error("INVALID_INPUT", "No such item.")
    await context.update(Sums, "items", lambda old: (old or 0) + 1, key="count")
    return item


@store.on(Orders)
async def ship(order: Order, context: plexus.Context) -> str | None:
    async with context.openai(key=["note", 1]) as client:
        reply = await client.chat.completions.parse(model="m", messages=[], response_format=Note)
    prices = await asyncio.gather(*(context.submit(price, n, key=["item", n]) for n in order.items))
    await context.update(Sums, order.shop, lambda old: (old or 0) + sum(prices), key="sum")
    await context.progress("priced")
    await context.sleep("cool", timedelta(days=2))
    answer = await context.ask("go", f"Ship for {sum(prices)}?", expires="1d", otherwise=False)
    if answer:
        await context.command("till", order.shop, "debit", sum(prices), key="debit")
        await context.effect(["ship", order.shop], lambda key: None)
        context.emit(Notes, reply.choices[0].message.parsed)
    return answer.by


def shipped(items=(3, 4), **given):
    supplied = {"models": {"note": Note(text="Thanks")}, "children": {"till.debit": None}} | given
    return asyncio.run(run(ship, Order(shop="s", items=items), **supplied))


def once(handler, **given):
    return asyncio.run(run(handler, None, **given))


def test_a_run_shows_each_step_once_although_the_handler_runs_twice():
    result = shipped(answers={"go": plexus.Answer(True, by="ada")}, states={Sums: {"s": 10}})
    assert result.output == "ada"
    assert result.states == {Sums: {"s": 17, "items": 2}}
    assert result.calls == [("store.price", 3), ("store.price", 4), ("till.debit", 7)]
    assert result.questions == ["Ship for 7?"]
    assert result.effects == [("ship", "s")]
    assert result.emitted == [Note(text="Thanks")]
    assert (result.progress, result.slept, len(result.prompts)) == (["priced"], timedelta(2), 1)


def test_a_question_without_an_answer_expires():
    assert shipped().effects == []


def test_a_supplied_child_does_not_run():
    assert shipped(children={price: lambda item: item * 10}).states == {Sums: {"s": 70}}


def test_the_failure_of_a_child_reaches_its_parent_with_its_code():
    with pytest.raises(plexus.Error, match="No such item") as raised:
        shipped(items=[-1])
    assert raised.value.code == "INVALID_INPUT"


def test_a_handler_cannot_catch_what_the_test_has_left_out():
    async def lenient(_, context):
        try:
            await context.ask("sure", "Sure?")
        except Exception:
            return

    with pytest.raises(AssertionError, match="answers has nothing for 'sure'"):
        once(lenient)


def test_a_topic_that_the_agent_does_not_use_is_refused():
    @plexus.Agent("mute").task()
    async def speak(_, context):
        context.emit(Notes, Note(text="Hi"))

    with pytest.raises(AssertionError, match="Add 'notes' to the option uses"):
        once(speak)


async def chat(context, text, key=None):
    messages = [{"role": "user", "content": text}]
    return await context.openai(key=key).chat.completions.create(model="m", messages=messages)


@pytest.mark.parametrize(
    ("route", "step"),
    [
        ("/effects/start", lambda context, n: context.effect(["pay", n], lambda key: None)),
        ("/questions", lambda context, n: context.ask("go", f"It is {n} o'clock. Go?")),
        ("/calls", lambda context, n: context.call("clock", "set", n)),
        ("/v1/chat/completions", lambda context, n: chat(context, f"It is {n} o'clock.")),
    ],
)
def test_a_step_that_would_repeat_fails_the_test(route, step):
    clock = itertools.count()

    async def unsteady(_, context):
        await step(context, next(clock))

    with pytest.raises(AssertionError, match=f"unsteady would repeat {route}"):
        once(unsteady, answers={"go": True}, children={"clock.set": None}, models=["a", "b"])


def test_a_named_model_call_may_change_its_prompt_and_equal_calls_are_counted():
    clock = itertools.count()

    async def steady(_, context):
        replies = [await chat(context, str(next(clock)), "time")]
        replies += [await chat(context, "Again"), await chat(context, "Again")]
        return [one.choices[0].message.content for one in replies]

    assert once(steady, models=["a", "b", "c"]).output == ["a", "b", "c"]


@pytest.mark.parametrize(
    "step",
    [
        lambda context, text: chat(context, text, "same"),
        lambda context, text: context.call("clock", "set", text, key="same"),
    ],
)
def test_a_key_for_two_calls_fails_the_test_as_it_would_fail_the_work(step):
    async def thrifty(_, context):
        await step(context, "One")
        await step(context, "Two")

    with pytest.raises(AssertionError, match="used the key 'same' twice"):
        once(thrifty, children={"clock.set": None}, models=["a", "b"])


def test_calls_of_two_capabilities_may_share_a_key():
    async def both(_, context):
        return [await context.call("clock", name, key="same") for name in ("day", "hour")]

    assert once(both, children={"clock.day": 5, "clock.hour": 22}).output == [5, 22]


def test_a_reply_can_be_streamed():
    async def listen(_, context):
        create = context.openai().chat.completions.create
        stream = await create(model="m", messages=[], stream=True)
        return [chunk.choices[0].delta.content async for chunk in stream]

    assert once(listen, models=["Hello"]).output == ["Hello"]


async def first(**branches):
    tasks = {asyncio.ensure_future(branch): name for name, branch in branches.items()}
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return "+".join(tasks[task] for task in done)


@pytest.mark.parametrize(
    ("options", "answers", "winner"),
    [
        ({}, {"go": True}, "ask"),
        ({}, {}, "sleep"),
        ({"expires": "2d", "otherwise": False}, {}, "sleep"),
        ({"expires": "30m", "otherwise": False}, {}, "ask"),
    ],
)
def test_a_race_goes_to_what_comes_first_in_skipped_time(options, answers, winner):
    async def race(_, context):
        nap = context.sleep("nap", timedelta(hours=1))
        await context.effect(await first(sleep=nap, ask=context.ask("go", "Go?", **options)), str)

    result = once(race, answers=answers)
    assert (result.effects, result.questions) == ([winner], ["Go?"])
    assert result.slept == timedelta(hours=winner == "sleep")


@pytest.mark.parametrize("fast", ["effect", "model"])
def test_a_race_keeps_its_winner_when_both_sides_have_records(fast):
    async def race(_, context):
        async def deep(levels):
            if levels > 0:
                return await asyncio.gather(deep(levels - 1))
            return await (chat(context, "Hi") if fast == "model" else context.effect("fast", str))

        decided = asyncio.Event()
        slow = context.effect("slow", lambda key: decided.wait())
        winner = await first(slow=slow, fast=deep(20))
        decided.set()
        await context.effect(["after", winner], str)

    assert ("after", "fast") in once(race, models=["Hello"]).effects


def test_a_race_keeps_a_winner_that_first_repeats_a_failed_effect():
    async def race(_, context):
        async def fail(_key):
            await asyncio.sleep(0.01)
            raise ConnectionError

        async def fall_back():
            with contextlib.suppress(ConnectionError):
                await context.effect("usual", fail)
            await context.effect("other", str)

        decided = asyncio.Event()
        slow = context.effect("slow", lambda key: decided.wait())
        winner = await first(slow=slow, fast=fall_back())
        decided.set()
        await context.effect(["after", winner], str)

    assert ("after", "fast") in once(race).effects


def test_a_task_that_a_handler_leaves_running_ends_with_the_loop():
    left = []

    async def leave(_, context):
        left.append(asyncio.create_task(asyncio.Event().wait()))

    once(leave)
    assert [task.cancelled() for task in left] == [True, True]


def test_an_answer_that_the_model_refuses_fails_the_test():
    async def count(_, context):
        await context.ask("many", "How many?", returns=PositiveInt)

    with pytest.raises(AssertionError, match="answer to 'many' is refused"):
        once(count, answers={"many": 0})
