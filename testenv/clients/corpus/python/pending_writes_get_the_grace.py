# A timer and a thread pool finish their pending writes after SIGTERM, in the command and in a program's own worker.
# Output:
# command 0 ['pool', 'timer']
# program 0 ['pool', 'timer']
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from holdfast_mq import Holdfast

pool = ThreadPoolExecutor()


def write_later(directory: str) -> None:
    timer = threading.Timer(7, Path(directory, "timer").touch)
    timer.daemon = False
    timer.start()
    pool.submit(lambda: (time.sleep(6.5), Path(directory, "pool").touch()))


if name := os.environ.get("WORKER"):
    queue = Holdfast().queue(os.environ["QUEUE"] + name)
    queue.task("write")(write_later)
    if __name__ == "__main__":
        queue.work()
else:
    commands = {"command": ["holdfast-mq", Path(__file__).stem], "program": [sys.executable, __file__]}
    workers = {name: subprocess.Popen(command, env=os.environ | {"WORKER": name}) for name, command in commands.items()}
    for name, worker in workers.items():
        Path(name).mkdir()
        Holdfast().queue(os.environ["QUEUE"] + name).task("write")(write_later).enqueue(name).result(timeout=45)
        worker.terminate()
    for name, worker in workers.items():
        print(name, worker.wait(45), sorted(os.listdir(name)))
