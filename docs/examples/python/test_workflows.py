from unittest.mock import patch

import pytest
from holdfast_mq import PermanentError, StepFailedError
from holdfast_mq.testing import TestClient

from workflows import agent, expense, order, say, subscription, trip


def test_a_late_approval_follows_a_reminder(holdfast: TestClient) -> None:
    claim = expense.enqueue(120)
    holdfast.advance("25h")
    assert "remind" in claim.info().steps
    claim.signal("approve", "Ada")
    holdfast.drain()
    assert claim.result() == "approved by Ada"


def test_a_subscription_charges_each_month(holdfast: TestClient, capsys: pytest.CaptureFixture[str]) -> None:
    plan = subscription.enqueue("ada", 1)
    holdfast.advance("75d")
    plan.signal("cancel")
    holdfast.drain()
    assert plan.result() == capsys.readouterr().out.count("charging") == 3


def test_a_cancelled_trip_loses_its_flight(holdfast: TestClient, capsys: pytest.CaptureFixture[str]) -> None:
    booking = trip.enqueue("3", "Venice")
    holdfast.advance("1s")
    booking.cancel()
    holdfast.drain()
    assert capsys.readouterr().out == "booking flight-3\ncancelling flight-3\n"


def test_a_failed_order_is_recalled_and_refunded(holdfast: TestClient, capsys: pytest.CaptureFixture[str]) -> None:
    order.enqueue("O2", ["piano", "book"])
    for error in (PermanentError, StepFailedError):  # of the child, and then of the order
        with pytest.raises(error, match="too heavy"):
            holdfast.drain()
    holdfast.drain()
    assert capsys.readouterr().out == "screening O2\ncharging O2\nrecalling parcel with book\nrefunding O2\n"


def test_a_trip_whose_result_is_too_large_keeps_its_flight(holdfast: TestClient, capsys: pytest.CaptureFixture[str]) -> None:
    handle = trip.enqueue("4" * 140_000, "x" * 140_000)
    holdfast.drain()
    assert handle.info().state == "done"
    assert "cancelling" not in capsys.readouterr().out


@pytest.mark.parametrize("value", ["", False, 0, None])
def test_empty_and_false_values_count_as_answers(holdfast: TestClient, value: object) -> None:
    plan, claim = subscription.enqueue("ada", 1), expense.enqueue(0)
    plan.signal("cancel", value)
    claim.signal("reject", value)
    holdfast.advance(0)
    assert (plan.result(), claim.result()) == (1, f"rejected by {value}")


def test_an_order_may_be_empty(holdfast: TestClient) -> None:
    purchase = order.enqueue("", [])
    holdfast.drain()
    assert purchase.result() == []


@pytest.mark.parametrize("text", ["", "a\n\x1b" + "🙂" * 600], ids=["empty", "long"])
def test_any_message_is_answered(holdfast: TestClient, text: str) -> None:
    chat = say("ada", text, "m1")
    holdfast.drain()
    assert chat.result() == [text, f"you said {text}"]


def test_a_message_for_a_chat_that_has_just_ended_starts_another(holdfast: TestClient) -> None:
    unique = agent.using(unique="ada")
    ended = unique.enqueue()
    holdfast.drain()
    with patch.object(type(agent), "enqueue", side_effect=[ended, unique.enqueue()]):
        chat = say("ada", "hello", "m1")
    holdfast.drain()
    assert chat.result() == ["hello", "you said hello"]
