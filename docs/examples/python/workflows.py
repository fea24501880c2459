import asyncio
import itertools
from collections.abc import AsyncIterator

from holdfast_mq import Holdfast, Job, PermanentError, StepFailedError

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


async def ask_model(history: list[str]) -> AsyncIterator[str]:
    for word in ("you ", "said ", history[-1]):
        await asyncio.sleep(0.01)
        yield word


@queue.task("undo-trip")
def undo_trip(job: Job, id: str, city: str) -> None:
    steps = job.failure.steps if job.failure else {}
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
    if job.wait_for("cancel", "30d"):
        return month
    job.restart(customer, month + 1)


@queue.workflow("agent")
async def agent(job: Job) -> list[str]:
    history: list[str] = []

    async def answer() -> str:
        text = ""
        async for word in ask_model(history):
            text += word
            job.set_progress(" ".join(text.split())[-120:])  # one line of at most 512 bytes
        return text

    for turn in itertools.count():
        question = await job.areceive(f"question-{turn}", "chat", "1h", type=str)
        if question is None or question == "bye":
            break
        history.append(question)
        history.append(await job.astep(f"answer-{turn}", answer))
    return history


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

    chat = agent.enqueue()
    chat.send("chat", "hello", id="m1")
    chat.send("chat", "bye")
    print(chat.result())
    print(chat.info().progress)


if __name__ == "__main__":
    with queue.worker():
        main()
