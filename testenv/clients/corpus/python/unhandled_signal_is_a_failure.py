# A service manager with Restart=on-failure restarts a worker after a signal that the application does not handle.
# Output:
# command: 1
# program: -SIGUSR1
import os
import signal
import subprocess
import sys
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])
nothing = queue.task("nothing")(lambda: None)


def observe(case: str, command: list[str]) -> None:
    worker = subprocess.Popen(command)
    try:
        nothing.enqueue().result(timeout=45)
        worker.send_signal(signal.SIGUSR1)
        code = worker.wait(45)
        print(f"{case}:", f"-{signal.Signals(-code).name}" if code < 0 else code)
    finally:
        worker.kill()


if __name__ == "__main__" and sys.argv[1:]:
    queue.work()
elif __name__ == "__main__":
    observe("command", ["holdfast-mq", Path(__file__).stem])
    os.environ["QUEUE"] += "X"
    nothing = Holdfast().queue(os.environ["QUEUE"]).task("nothing")(nothing.function)
    observe("program", [sys.executable, __file__, "work"])
