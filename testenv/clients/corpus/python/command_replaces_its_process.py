# holdfast-mq replaces a process that has crashed, and one whose handler ignores its timeout.
# Slow: 25 s
# Output:
# attempt 2
# the slot is free
import os
import subprocess
import time
from pathlib import Path

from holdfast_mq import Holdfast, Job

QUEUE = os.environ["QUEUE"]
queue = Holdfast().queue(QUEUE)


@queue.task("crash", backoff="10ms")
def crash(job: Job) -> int:
    if job.attempt == 1:
        os._exit(1)
    return job.attempt


@queue.task("hang", timeout=1, max_attempts=1)
def hang() -> None:
    time.sleep(3600)


@queue.task("next")
def following() -> str:
    return "the slot is free"


if __name__ == "__main__":
    subprocess.run(["holdfast", "queue", "add", QUEUE, "--ack-wait", "3s"], check=True, capture_output=True)
    worker = subprocess.Popen(["holdfast-mq", Path(__file__).stem, "--concurrency", "1", "--grace", "1s"])
    print("attempt", crash.enqueue().result(timeout=45))
    hang.enqueue()
    print(following.enqueue().result(timeout=60))
    worker.terminate()
    worker.wait(45)
