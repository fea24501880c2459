from holdfast_mq.testing import TestNode

from workflows import queue, trip


def test_a_trip_is_booked(holdfast_node: TestNode) -> None:
    with queue.worker():
        booking = trip.enqueue("1", "Lisbon")
        assert booking.result(timeout=30) == "flight-1, hotel in Lisbon"
