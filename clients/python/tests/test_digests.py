from dataclasses import dataclass
from datetime import date

import pytest

from holdfast_mq import Holdfast, Job, PermanentError
from holdfast_mq._codec._json import split_list
from holdfast_mq.errors import HoldfastError, InvalidError
from holdfast_mq.testing import TestClient

queue = Holdfast().queue("DIGESTS")
lists: list[list[Alert]] = []


@dataclass
class Alert:
    number: int
    day: date = date(2027, 1, 1)


@pytest.fixture(autouse=True)
def no_lists() -> None:
    lists.clear()


@queue.workflow("digest")
def digest(job: Job) -> None:
    alerts = job.receive_all("collect", "alerts", "5m", type=Alert)
    job.step("mail", lambda: lists.append(alerts))


def notify(value: object) -> None:
    digest.using(unique="ada", message=("alerts", value)).enqueue()


def test_a_full_list_ends_the_wait_and_a_full_mailbox_rejects_the_enqueue(memory: TestClient) -> None:
    alerts = [Alert(number) for number in range(1001)]
    queue.enqueue_many([digest.using(unique="ada", message=("alerts", alert)).call() for alert in alerts[:1000]])
    with pytest.raises(HoldfastError, match="1000 unread messages"):
        notify(alerts[1000])
    memory.advance(0)
    notify(alerts[1000])
    memory.advance("4m")
    assert lists == [alerts[:500], alerts[500:1000]]
    memory.advance("1m")
    assert lists[2] == alerts[1000:]


def test_a_list_leaves_out_a_message_that_does_not_fit(memory: TestClient, caplog: pytest.LogCaptureFixture) -> None:
    for value in (Alert(1), "two", Alert(3)):
        notify(value)
    memory.drain()
    assert lists == [[Alert(1), Alert(3)]]
    assert "quarantined a value for 'alerts', and leaves it out" in caplog.text


def test_a_dead_digest_is_redriven_beside_its_successor(memory: TestClient) -> None:
    sent: list[list[int]] = []
    is_broken = True

    def mail(numbers: list[int]) -> None:
        if is_broken:
            raise PermanentError("no mail")
        sent.append(numbers)

    @queue.workflow("fragile")
    async def fragile(job: Job) -> None:
        await job.astep("mail", mail, await job.areceive_all("collect", "alerts", "5m", type=int))

    dead = fragile.using(unique="ada", message=("alerts", 1)).enqueue()
    with pytest.raises(Exception, match="no mail"):
        memory.drain()
    is_broken = False
    fragile.using(unique="ada", message=("alerts", 2)).enqueue()
    dead.redrive()
    memory.drain()
    assert sent == [[1], [2]]


@pytest.mark.parametrize("message", ["ab", ("alerts",), ("a b", 1), ("", 1), ("alerts", object())])
def test_an_invalid_message_is_rejected_where_it_is_written(message: tuple[str, object]) -> None:
    with pytest.raises(InvalidError, match="message"):
        digest.using(unique="ada", message=message)


def test_the_items_of_a_list_keep_their_marks() -> None:
    assert split_list(b'[{"a":[1,2]} \t ,"],", null]') == [b'{"a":[1,2]} \t ', b'"],"', b" null"]
    assert split_list(b"[]") == []
