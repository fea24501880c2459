from queue import SimpleQueue

from holdfast_mq import Ask, Holdfast, Job, PermanentError, StepFailedError

queue = Holdfast().queue("FLOWS")
inbox: SimpleQueue[Ask] = SimpleQueue()


def book_flight(id: str) -> str:
    print(f"booking flight-{id}")
    return f"flight-{id}"


def cancel_flight(flight: str) -> None:
    print(f"cancelling {flight}")


def mail_alerts(user: str, alerts: list[str]) -> None:
    print(f"to {user}: {', '.join(alerts)}")


def book_hotel(city: str) -> str:
    if city == "Atlantis":
        raise PermanentError("no such city")
    if city == "Venice":
        raise ConnectionError("the hotel does not answer")
    return f"hotel in {city}"


def send_mail(ask: Ask) -> None:
    print(f"to the {ask.name}: {ask.question}")
    inbox.put(ask)


def pay(amount: int) -> None:
    print(f"paying {amount}")


def charge(idempotency_key: str) -> None:
    print(f"charging {idempotency_key}")


billed: set[str] = set()


def bill(invoice: str, idempotency_key: str) -> None:
    if idempotency_key not in billed:  # a provider drops a repeat
        charge(invoice)
    billed.add(idempotency_key)


def refund(idempotency_key: str) -> None:
    print(f"refunding {idempotency_key}")


def screen_for_fraud(id: str) -> None:
    print(f"screening {id}")


def send_parcel(item: str) -> str:
    if item == "piano":
        raise PermanentError("too heavy")
    return f"parcel with {item}"


def recall(parcel: str) -> None:
    print(f"recalling {parcel}")


@queue.task("undo-trip")
def undo_trip(job: Job, id: str, city: str) -> None:
    if job.failure is None:
        return
    steps = job.failure.steps
    if "flight" in steps and "cancel-flight" not in steps:
        cancel_flight(steps["flight"])


@queue.workflow("trip", on_failure=undo_trip)
def trip(job: Job, id: str, city: str) -> str:
    flight = job.step("flight", book_flight, id)
    try:
        hotel = job.retrying(attempts=3, backoff="10s").step("hotel", book_hotel, city)
    except StepFailedError:
        job.step("cancel-flight", cancel_flight, flight)
        return f"no hotel in {city}"
    return f"{flight}, {hotel}"


@queue.task("ship")
def ship(item: str) -> str:
    return send_parcel(item)


@queue.task("undo-order")
def undo_order(job: Job, id: str, items: list[str]) -> None:
    if job.failure is None:
        return
    steps, children = job.failure.steps, job.failure.children
    for parcel in steps.get("parcels") or children.get("parcels", {}).values():  # all of them, or the finished ones
        recall(parcel)
    if "charge" in steps:
        refund(id)


@queue.workflow("order", version=1, on_failure=undo_order)
def order(job: Job, id: str, items: list[str]) -> list[str]:
    if job.version >= 1:  # version 1 added this step
        job.step("screen", screen_for_fraud, id)
    job.step("charge", charge, id)
    return job.map("parcels", [ship.call(item) for item in items])


@queue.workflow("expense")
def expense(job: Job, amount: int) -> str:
    question = f"Pay {amount} EUR?"
    approved = job.ask("manager", question, "1d", type=bool, notify=send_mail)
    if approved is None:
        approved = job.ask("director", question, "2d", type=bool, notify=send_mail)
    if approved is None:
        return "expired"
    if not approved:
        return "rejected"
    job.step("pay", pay, amount)
    return "paid"


@queue.workflow("digest")
def digest(job: Job, user: str) -> None:
    alerts = job.receive_all("collect", "alerts", "5m", type=str)
    job.step("mail", mail_alerts, user, alerts)


def notify(user: str, alert: str) -> None:
    digest.using(unique=user, message=("alerts", alert)).enqueue(user)


@queue.workflow("subscription")
def subscription(job: Job, customer: str, month: int) -> int:
    job.step("charge", lambda: bill(f"{customer}-{month}", idempotency_key=job.step_key()))
    if job.wait_for_any("period", signals=["cancel"], timeout="30d") is not None:
        return month
    job.restart(customer, month + 1)


def approve_all() -> None:
    for ask in queue.asks():
        print(ask.question, ask.answer(True))


def main() -> None:
    print(trip.enqueue("1", "Lisbon").result())
    print(trip.enqueue("2", "Atlantis").result())

    claim = expense.enqueue(120)
    inbox.get().answer(True)
    print(claim.result())

    plan = subscription.enqueue("ada", 1)
    plan.signal("cancel")
    print(f"cancelled in month {plan.result()}")

    print(order.enqueue("O1", ["book", "lamp"]).result())


if __name__ == "__main__":
    with queue.worker():
        main()
