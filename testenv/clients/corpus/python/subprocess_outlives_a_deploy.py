# A handler starts a long export, and then watches it. In a session of its own, the export continues
# while the worker is replaced.
# Output:
# command: the export has finished
# program: the export has finished
import os
import subprocess
import sys
import time
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])
EXPORT = "touch started; for i in $(seq 2000); do if rm deployed 2>/dev/null; then exec touch finished; fi; sleep 0.02; done"


@queue.task("export")
def export() -> None:
    subprocess.run(["sh", "-c", EXPORT], start_new_session=True)


def wait_for(name: str) -> None:
    deadline = time.monotonic() + 30
    while not Path(name).exists():
        assert time.monotonic() < deadline, name
        time.sleep(0.02)
    Path(name).unlink()


def observe(case: str, command: list[str]) -> None:
    os.environ["QUEUE"] += "X"
    Holdfast().queue(os.environ["QUEUE"]).task("export")(export.function).enqueue()
    worker = subprocess.Popen(command)
    try:
        wait_for("started")
        worker.terminate()
        worker.wait(45)
        Path("deployed").touch()
        wait_for("finished")
        print(f"{case}: the export has finished")
    finally:
        worker.kill()


if __name__ == "__main__" and sys.argv[1:]:
    queue.work(grace=0)
elif __name__ == "__main__":
    observe("command", ["holdfast-mq", Path(__file__).stem, "--grace", "0"])
    observe("program", [sys.executable, __file__, "work"])
