import asyncio
import itertools
from collections.abc import AsyncIterator

from holdfast_mq import Handle, Holdfast, Job, PermanentError, StepFailedError
from holdfast_mq.errors import RejectedError

queue = Holdfast().queue("FLOWS")


def book_flight(id: str) -> str:
    print(f"booking flight-{id}")
    return f"flight-{id}"


def cancel_flight(flight: str) -> None:
    print(f"cancelling {flight}")


def book_hotel(city: str) -> str:
    if city == "Atlantis":
        raise PermanentError("no such city")
    if city == "Venice":
        raise ConnectionError("the hotel does not answer")
    return f"hotel in {city}"


def notify(text: str) -> None:
    print(text)


def pay(amount: int) -> None:
    print(f"paying {amount}")


def charge(idempotency_key: str) -> None:
    print(f"charging {idempotency_key}")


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


async def ask_model(history: list[str]) -> AsyncIterator[str]:
    for word in ("you ", "said ", history[-1]):
        await asyncio.sleep(0.01)
        yield word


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
    job.step("ask", notify, f"please approve {amount}")
    decision = job.wait_for_any("decision", signals=["approve", "reject"], timeout="1d")
    if decision is None:
        job.step("remind", notify, f"please approve {amount} soon")
        decision = job.wait_for_any("last-call", signals=["approve", "reject"], timeout="2d")
    if decision is None:
        return "expired"
    if decision.name == "reject":
        return f"rejected by {decision.value}"
    job.step("pay", pay, amount)
    return f"approved by {decision.value}"


@queue.workflow("subscription")
def subscription(job: Job, customer: str, month: int) -> int:
    job.step("charge", charge, idempotency_key=f"{customer}-{month}")
    if job.wait_for_any("period", signals=["cancel"], timeout="30d") is not None:
        return month
    job.restart(customer, month + 1)


@queue.workflow("agent", on_unread="restart")
async def agent(job: Job) -> list[str]:
    history: list[str] = []

    async def answer() -> str:
        text = ""
        async for word in ask_model(history):
            text += word
            job.set_progress(text[-120:])
        return text

    for turn in itertools.count():
        question = await job.areceive(f"question-{turn}", "chat", "1h", type=str)
        if question is None or question == "bye":
            break
        history.append(question)
        history.append(await job.astep(f"answer-{turn}", answer))
    return history[-20:]


def say(user: str, text: str, id: str) -> Handle[list[str]]:
    while True:
        chat = agent.using(unique=user).enqueue()
        try:
            chat.send("chat", text, id=id)
            return chat
        except RejectedError:
            if chat.info().state not in ("done", "dead", "cancelled"):
                raise


def main() -> None:
    print(trip.enqueue("1", "Lisbon").result())
    print(trip.enqueue("2", "Atlantis").result())

    expense.using(id="expense-7").enqueue(120)
    claim = expense.handle(id="expense-7")
    claim.signal("approve", "Ada")
    print(claim.result())

    plan = subscription.enqueue("ada", 1)
    plan.signal("cancel")
    print(f"cancelled in month {plan.result()}")

    say("ada", "hello", "m1")
    chat = say("ada", "bye", "m2")
    print(chat.result())
    print(chat.info().progress)

    print(order.enqueue("O1", ["book", "lamp"]).result())


if __name__ == "__main__":
    with queue.worker():
        main()
