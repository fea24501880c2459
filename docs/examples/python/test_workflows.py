import pytest
from holdfast_mq.testing import TestClient

from workflows import expense, subscription, trip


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
