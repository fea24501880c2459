import asyncio
from datetime import datetime

from holdfast_mq import Debounce, Holdfast, RetryAfter

queue = Holdfast().queue("CRM")


class TooManyRequests(Exception):
    retry_after = 60


class Crm:
    """Stands in for the client of an upstream API."""

    def update(self, contact: str) -> None:
        print(contact)

    async def score_all(self, contacts: list[str]) -> dict[str, int]:
        print(*contacts)
        return {contact: len(contact) for contact in contacts}


crm = Crm()


def configure() -> None:
    queue.configure(tenant_rate="100/1h", tenant_burst=5)


@queue.task("sync")
def sync(contact: str) -> None:
    try:
        crm.update(contact)
    except TooManyRequests as error:
        raise RetryAfter(error.retry_after, hold="tenant") from error


def on_change(contact: str) -> None:
    sync.using(key=contact, debounce=Debounce(contact, delay=0)).enqueue(contact)


def on_visit(contact: str, time: datetime) -> None:
    window = int(time.timestamp()) // 600
    sync.using(id=f"sync-{contact}-{window}").enqueue(contact)


def plan(contact: str, delay: str, priority: int) -> None:
    sync.using(debounce=Debounce(contact, delay), priority=priority).enqueue(contact)


class Group:
    open: "Group | None" = None

    def __init__(self) -> None:
        self.contacts: list[str] = []
        self.scores = asyncio.create_task(self.send())

    async def send(self) -> dict[str, int]:
        await asyncio.sleep(0.2)
        Group.open = None
        return await crm.score_all(self.contacts)


@queue.task("score")
async def score(contact: str) -> int:
    group = Group.open = Group.open or Group()
    group.contacts.append(contact)
    scores = await asyncio.shield(group.scores)
    return scores[contact]
