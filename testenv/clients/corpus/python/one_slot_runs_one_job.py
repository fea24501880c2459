# With a concurrency of 1, the next job waits for a handler that ignores its timeout.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: abandon
# Slow: 22 s
# Output:
# the first handler had returned: True
import os
import subprocess
import time
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("slow", timeout=1, max_attempts=1)
def slow() -> None:
    time.sleep(21)
    Path("returned").touch()


@queue.task("next")
def following() -> bool:
    return Path("returned").exists()


if __name__ == "__main__":
    slow.enqueue()
    job = following.enqueue()
    worker = subprocess.Popen(["holdfast-mq", Path(__file__).stem, "--concurrency", "1"])
    print("the first handler had returned:", job.result(timeout=60))
    worker.terminate()
    worker.wait(45)
