"""Runs the handler without a broker and without a model."""

import asyncio

import plexus.testing
import pytest

from desk import Message, answer

call = {"name": "refund", "arguments": '{"order": "A7"}'}
refund = {"role": "assistant", "tool_calls": [{"id": "1", "type": "function", "function": call}]}


@pytest.mark.parametrize(("approved", "refunds"), [(True, 1), (False, 0)])
def test_only_an_approved_order_is_refunded(approved: bool, refunds: int) -> None:
    ticket = Message(customer="ada", text="Please refund order A7.")
    run = asyncio.run(
        plexus.testing.run(answer, ticket, answers={"approve": approved}, models=[refund, "Done."])
    )

    assert run.questions == ["Refund order A7?"]
    assert len(run.effects) == refunds
    assert run.emitted == [Message(customer="ada", text="Done.")]
