# A module may open a metrics port. Jobs keep running when a long job is cancelled beside another long one.
# Slow: 30 s
# Output:
# every short job ran
# the other long job finished
# jobs still run
import os
import socket
import subprocess
import time
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("long")
def long(name: str) -> str:
    Path(f"{name}-started").touch()
    while not Path(f"{name}-released").exists():
        time.sleep(0.05)
    return "the other long job finished"


@queue.task("short")
def short() -> str:
    return "jobs still run"


if __name__ != "__main__":
    metrics = socket.create_server(("127.0.0.1", int(os.environ["METRICS_PORT"])))
else:
    with socket.create_server(("127.0.0.1", 0)) as free:
        os.environ["METRICS_PORT"] = str(free.getsockname()[1])
    worker = subprocess.Popen(["holdfast-mq", Path(__file__).stem, "--grace", "0"])
    cancelled, other = long.enqueue("cancelled"), long.enqueue("other")
    while not Path("cancelled-started").exists():
        time.sleep(0.05)
    cancelled.cancel()
    for _ in range(28):  # a handler is abandoned at most 20 s after the cancel
        short.enqueue().result(timeout=15)
        time.sleep(1)
    print("every short job ran")
    Path("other-released").touch()
    print(other.result(timeout=15))
    time.sleep(1)
    print(short.enqueue().result(timeout=30))
    worker.terminate()
    worker.wait(45)
