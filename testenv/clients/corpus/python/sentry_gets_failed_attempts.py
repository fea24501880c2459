# A worker that has initialised Sentry reports each failed attempt, which before_send can drop.
# Output:
# ['attempt 1', 'attempt 2']
import os
from typing import Any

import sentry_sdk

from holdfast_mq import Holdfast, Job

reported = []


def drop(event: Any, hint: Any) -> None:
    reported.append(str(hint["exc_info"][1]))


sentry_sdk.init(
    dsn="http://key@127.0.0.1:9/1",
    before_send=drop,
    send_client_reports=False,
    auto_session_tracking=False,
    auto_enabling_integrations=False,  # they would import the agent frameworks, which takes seconds
)
queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("flaky", backoff="10ms")
def flaky(job: Job) -> None:
    if job.attempt < 3:
        raise ValueError(f"attempt {job.attempt}")


with queue.worker():
    flaky.enqueue().result(timeout=60)
print(reported)
