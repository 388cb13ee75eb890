"""The guarantees under the ways in which Python programs branch, cancel and catch."""

import asyncio
import contextlib
import math
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from pydantic import BaseModel

import plexus

FINISH = "/effects/finish"


async def in_group(*branches):
    async with asyncio.TaskGroup() as group:
        for branch in branches:
            group.create_task(branch)


async def first_of(*branches):
    tasks = [asyncio.create_task(branch) for branch in branches]
    _, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()


def settled(*branches):
    return asyncio.gather(*branches, return_exceptions=True)


@pytest.mark.parametrize("join", [asyncio.gather, in_group, first_of, settled])
async def test_a_wait_lets_every_sibling_start_and_is_never_taken_for_a_result(host, join):
    went_on = []

    async def parent(_, context):
        await join(*(context.submit("b", "c", n, key=["n", n]) for n in range(20)))
        went_on.append(True)

    assert "error" in await host.execute(parent)
    assert (len(host.bodies("/tasks")), went_on) == (20, [])
    assert len(asyncio.all_tasks()) <= 4  # the test's own, and two canceled watchers


async def test_no_step_starts_while_a_waiting_handler_unwinds(host):
    async def careful(_, context):
        try:
            await context.sleep("nap", timedelta(minutes=2))
        except BaseException:
            await context.submit("b", "undo", key="undo")

    await host.execute(careful)
    assert host.requests == [("/sleep", {"duration": 120_000, "key": ["nap"]})]


@pytest.mark.parametrize("join", [in_group, first_of])
@pytest.mark.parametrize("other", ["asks", "fails"])
async def test_an_effect_that_has_begun_is_recorded_whatever_its_sibling_does(host, join, other):
    begun = asyncio.Event()

    async def send(_key):
        begun.set()
        return await asyncio.sleep(0.05, "sent")

    async def sibling(context):
        await begun.wait()
        await context.ask("ok", "Ok?") if other == "asks" else 1 / 0

    async def both(_, context):
        await join(context.effect("send", send), sibling(context))

    await host.execute(both)
    assert host.bodies(FINISH) == [{"key": ["send"], "result": "sent"}]


async def test_an_effect_that_is_canceled_before_it_begins_does_not_run(host):
    ran = []

    async def race(_, context):
        await first_of(context.effect("send", ran.append), asyncio.sleep(0))

    assert "output" in await host.execute(race)
    assert (ran, list(host.bodies(FINISH)[0])) == ([], ["key", "error"])


@pytest.mark.parametrize(
    "step",
    [
        lambda context: context.ask("ok", "Ok?"),
        lambda context: context.effect("inner", lambda key: context.ask("ok", "Ok?")),
        lambda context: plexus.http.post(f"{context.url}/questions", json={}),
    ],
)
async def test_an_effect_that_swallows_a_wait_is_not_recorded(host, step):
    async def lenient(_, context):
        async def swallow(_key):
            with contextlib.suppress(BaseException):
                await step(context)
            return "fallback"

        return await context.effect("outer", swallow)

    assert "error" in await host.execute(lenient)
    assert host.bodies(FINISH)[-1]["key"] == ["outer"]
    assert all("error" in body for body in host.bodies(FINISH))


@pytest.mark.parametrize("how", ["canceled", "closed"])
async def test_a_canceled_handler_responds_after_its_thread_and_starts_no_queued_one(host, how):
    ended, begun, unwound = [], threading.Event(), threading.Event()

    def slow():
        begun.set()
        unwound.wait(10)
        time.sleep(0.1)
        ended.append("slow")

    async def write(_, context):
        loop, pool = asyncio.get_running_loop(), ThreadPoolExecutor(1)
        jobs = [loop.run_in_executor(pool, slow), loop.run_in_executor(pool, ended.append, "next")]
        begun.wait(10)
        getattr(host, how).set()
        try:
            await asyncio.gather(*jobs)
        finally:
            unwound.set()

    assert "error" in await host.execute(write)
    assert ended == ["slow"]


@pytest.mark.parametrize(("how", "field"), [("canceled", "result"), ("closed", "error")])
async def test_an_effect_outlasts_a_cancel_but_not_its_host(host, how, field):
    unwound = asyncio.Event()

    async def pay(_key):
        getattr(host, how).set()
        await unwound.wait()
        await asyncio.sleep(0.05)

    async def buy(_, context):
        try:
            await context.effect("pay", pay)
        finally:
            unwound.set()

    assert "error" in await host.execute(buy)
    assert field in host.bodies(FINISH)[0]


async def test_an_effect_that_hangs_after_a_cancel_is_ended_too(host, monkeypatch):
    monkeypatch.setattr("plexus.execution.EFFECT_GRACE_SECONDS", 0.01)

    async def hang(_key):
        host.canceled.set()
        await asyncio.Event().wait()

    async def buy(_, context):
        await context.effect("pay", hang)

    assert "error" in await asyncio.wait_for(host.execute(buy), 5)
    assert "error" in host.bodies(FINISH)[0]


async def test_a_thread_that_waits_for_a_question_does_not_hold_the_response_up(host):
    async def blocking(_, context):
        loop = asyncio.get_running_loop()
        ask = context.ask("ok", "Ok?")
        await asyncio.to_thread(lambda: asyncio.run_coroutine_threadsafe(ask, loop).result())

    assert "error" in await host.execute(blocking)


class Rate(BaseModel):
    value: float


@pytest.mark.parametrize("result", [[math.inf], Rate(value=math.nan), object()])
async def test_a_result_that_json_cannot_hold_ends_the_work(host, result):
    async def measure(_, context):
        await context.effect("measure", lambda key: result)

    assert (await host.execute(measure))["error"]["final"]
    assert host.bodies(FINISH)[0]["final"]


async def test_a_key_is_free_again_only_after_a_failure(host):
    async def again(_, context):
        with contextlib.suppress(ZeroDivisionError):
            await context.effect("divide", lambda key: 1 / 0)
        await context.effect("divide", lambda key: 1)
        await context.effect(["divide"], lambda key: 2)

    assert "used the key 'divide' twice" in (await host.execute(again))["error"]["message"]
    assert host.bodies(FINISH)[-1] == {"key": ["divide"], "result": 1}


async def test_an_effect_that_has_outlasted_wait_for_is_joined_and_not_run_again(host):
    ran = []

    async def slow(key):
        ran.append(key)
        return await asyncio.sleep(0.3, "done")

    async def impatient(_, context):
        while True:
            with contextlib.suppress(TimeoutError):
                return await asyncio.wait_for(context.effect("slow", slow), 0.1)

    assert ((await host.execute(impatient))["output"], len(ran)) == ("done", 1)


async def test_an_event_inside_an_effect_is_refused_because_a_replay_would_lose_it(host):
    async def announce(_, context):
        await context.effect("pay", lambda key: context.emit("paid", 1))

    assert "after the effect" in (await host.execute(announce))["error"]["message"]


async def test_a_duration_has_a_unit(host):
    async def ask(number, context):
        await context.ask("ok", "Ok?", remind=timedelta(hours=2), expires=number, otherwise=False)

    assert "timedelta(seconds=60)" in (await host.execute(ask, 60))["error"]["message"]
    await host.execute(ask, "1d")
    assert host.bodies("/questions")[0].items() >= {"remind": 7_200_000, "expires": "1d"}.items()


async def test_the_shared_client_survives_async_with(host):
    async def chat(_, context):
        for _ in range(2):
            async with context.openai() as client, plexus.http:
                await client.chat.completions.create(model="m", messages=[])

    assert "output" in await host.execute(chat)


async def test_a_record_saves_its_request_unless_the_question_has_changed(host):
    async def ask(words, context):
        return (await context.ask(["ok", 1], words)).by

    record = {"route": "/questions", "key": ["ok", 1], "request": {"question": "Ok?"}}
    records = [record | {"response": {"answer": True, "by": "ada"}}]
    assert (await host.execute(ask, "Ok?", records=records))["output"] == "ada"
    assert host.requests == []
    assert "error" in await host.execute(ask, "Really?", records=records)


async def test_branches_go_on_side_by_side_if_the_order_names_a_step_that_is_gone(host):
    async def changed(_, context):
        await asyncio.gather(context.effect("a", str), context.effect("b", str))
        has_ended = asyncio.Event()
        slow = asyncio.create_task(context.effect("slow", lambda key: has_ended.wait()))
        await context.effect("fast", str)
        has_ended.set()
        return await slow

    assert (await host.execute(changed, order=["gone"]))["output"] is True
