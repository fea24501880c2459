from unittest.mock import patch

import pytest
from holdfast_mq import PermanentError, StepFailedError
from holdfast_mq.errors import ResultLostError
from holdfast_mq.testing import TestClient

from workflows import approve_all, expense, notify, order, queue, subscription, trip


def test_the_director_approves_after_a_day(holdfast: TestClient) -> None:
    claim = expense.enqueue(120)
    holdfast.advance("25h")
    assert [ask.name for ask in queue.asks()] == ["director"]
    approve_all()
    holdfast.drain()
    assert claim.result() == "paid"


def test_a_rejection_is_no_timeout(holdfast: TestClient) -> None:
    rejected, ignored = expense.enqueue(120), expense.enqueue(80)
    holdfast.advance("1h")
    next(queue.asks()).answer(False)
    holdfast.drain()
    assert (rejected.result(), ignored.result()) == ("rejected", "expired")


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
    handle = trip.enqueue("4" * 2**20, "Lisbon")
    with patch("workflows.book_hotel", lambda city: "x" * 3 * 2**20):
        holdfast.drain()
    with pytest.raises(ResultLostError):
        handle.result()
    assert "cancelling" not in capsys.readouterr().out


@pytest.mark.parametrize("value", ["", False, 0, None])
def test_empty_and_false_values_count_as_signals(holdfast: TestClient, value: object) -> None:
    plan = subscription.enqueue("ada", 1)
    plan.signal("cancel", value)
    holdfast.advance(0)
    assert plan.result() == 1


def test_an_order_may_be_empty(holdfast: TestClient) -> None:
    purchase = order.enqueue("", [])
    holdfast.drain()
    assert purchase.result() == []


def test_alerts_within_five_minutes_share_a_mail(holdfast: TestClient, capsys: pytest.CaptureFixture[str]) -> None:
    for alert in ("one", "two", "three"):
        notify("ada", alert)
        holdfast.advance("3m")
    holdfast.drain()
    assert capsys.readouterr().out == "to ada: one, two\nto ada: three\n"
