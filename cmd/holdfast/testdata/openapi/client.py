"""Calls every operation on jobs through the generated client. A worker returns each job's arguments."""

import sys

from generated import Client
from generated.api.jobs import (
    cancel_job,
    cancel_job_by_id,
    enqueue,
    follow_job,
    follow_job_by_id,
    get_job,
    get_job_by_id,
    send_message,
    send_message_by_id,
    send_signal,
    send_signal_by_id,
)


def main(url: str) -> None:
    client = Client(url, raise_on_unexpected_status=True)
    done = enqueue.sync("EMAILS", "send", client=client, body={"to": "ada"}, wait="1m", idempotency_key="order-17")
    assert (done.state, done.result) == ("done", {"to": "ada"}), done
    assert get_job.sync("EMAILS", done.seq, client=client).id == "order-17"
    assert "event: end" in follow_job.sync("EMAILS", done.seq, client=client)

    seq = enqueue.sync("EMAILS", "send", client=client, body=1, holdfast_delay="1h", idempotency_key="a/b").seq
    assert get_job_by_id.sync("EMAILS", "a/b", client=client).state == "delayed"
    assert send_signal.sync("EMAILS", seq, "ok", client=client, body=True).duplicate is False
    assert send_signal_by_id.sync("EMAILS", "a/b", "ok", client=client, body=True).duplicate
    assert send_message.sync("EMAILS", seq, "chat", client=client, body=1, idempotency_key="m").duplicate is False
    assert send_message_by_id.sync("EMAILS", "a/b", "chat", client=client, body=1, idempotency_key="m").duplicate
    assert cancel_job.sync("EMAILS", seq, client=client).state == "cancelled"
    assert "cancelled" in follow_job_by_id.sync("EMAILS", "a/b", client=client)
    assert cancel_job_by_id.sync("EMAILS", "none", client=client).reason == "unknown_job"


main(sys.argv[1])
