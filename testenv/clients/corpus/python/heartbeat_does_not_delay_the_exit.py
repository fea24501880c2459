# An idle worker with a heartbeat thread exits long before its grace period is over.
# Since: 0.5.0
# Broken: 0.6.0
# Compat: quick-exit
# Output:
# exit code 0
import os
import subprocess
import threading
import time
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])
ping = queue.task("ping")(lambda: None)


def beat() -> None:
    while True:
        time.sleep(1)


if __name__ == "__main__":
    worker = subprocess.Popen(["holdfast-mq", Path(__file__).stem, "--grace", "1h"])
    ping.enqueue().result(timeout=45)
    worker.terminate()
    print("exit code", worker.wait(20))
else:
    threading.Thread(target=beat, name="heartbeat").start()
