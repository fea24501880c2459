from holdfast_mq.testing import TestClient

from mail import newsletter, send, sign_up


def test_sign_up(holdfast: TestClient) -> None:
    sign_up("ada@example.com")
    assert [job.args["email"]["subject"] for job in holdfast.enqueued(send)] == ["tips", "welcome"]


def test_newsletter(holdfast: TestClient) -> None:
    sent = newsletter(["ada@example.com", "bob@example.com"])
    holdfast.drain()
    assert sent.result() == 2
