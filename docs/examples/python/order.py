from dataclasses import dataclass

from holdfast_mq import Holdfast, Job, PermanentError

orders = Holdfast().queue("ORDERS")


@dataclass
class Payment:
    id: str


def charge(number: int) -> Payment:
    print(f"charging order {number}")
    return Payment(f"payment-{number}")


@orders.task("label")
async def label(item: str) -> str:
    return f"label for {item}"


@orders.task("ship")
def ship(job: Job, number: int, items: list[str]) -> str:
    payment = job.step("charge", charge, number)
    job.sleep("cooling-off", "2s")
    approver = job.wait_for("approval", "72h", type=str)
    if approver is None:
        raise PermanentError("nobody approved the order")
    labels = job.map("labels", [label.call(item) for item in items])
    return f"{payment.id}, approved by {approver}: {', '.join(labels)}"


if __name__ == "__main__":
    with orders.worker():
        order = ship.using(id="order-17").enqueue(17, ["lamp", "desk"])
        if not order.duplicate:
            ship.handle("order-17").signal("approval", "Ada")
        print(order.result())
