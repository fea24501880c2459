from holdfast_mq.testing import TestNode

from workflows import expense, queue


def test_an_expense_is_paid(holdfast_node: TestNode) -> None:
    with queue.worker():
        claim = expense.enqueue(120)
        claim.signal("approve", "Ada")
        assert claim.result(timeout=30) == "approved by Ada"
