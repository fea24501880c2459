# The subprocess of an unfinished handler ends when its worker process crashes or stops.
# One in a new session survives.
# Output:
# crash: plain ended, detached runs
# command: plain ended, detached runs
# program: plain ended, detached runs
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("convert")
def convert() -> None:
    detached = subprocess.Popen(["sleep", "60"], start_new_session=True)
    plain = subprocess.Popen(["/bin/sleep", "60"], env={})
    Path("new").write_text(f"{os.getpid()} {plain.pid} {detached.pid}")
    Path("new").rename("pids")
    plain.wait()


def runs(pid: int) -> bool:
    try:
        return "zombie" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 30
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.02)


def observe(case: str, command: list[str]) -> None:
    os.environ["QUEUE"] += "X"
    Holdfast().queue(os.environ["QUEUE"]).task("convert")(convert.function).enqueue()
    worker = subprocess.Popen(command)
    wait_until(Path("pids").exists)
    process, plain, detached = map(int, Path("pids").read_text().split())
    Path("pids").unlink()
    if case == "crash":
        os.kill(process, signal.SIGKILL)
    worker.terminate()
    worker.wait(45)
    wait_until(lambda: not runs(plain))
    print(f"{case}: plain {'runs' if runs(plain) else 'ended'}, detached {'runs' if runs(detached) else 'ended'}")
    os.kill(detached, signal.SIGKILL)


if __name__ == "__main__" and sys.argv[1:]:
    queue.work(grace=0)
elif __name__ == "__main__":
    observe("crash", ["holdfast-mq", Path(__file__).stem])
    observe("command", ["holdfast-mq", Path(__file__).stem, "--grace", "0"])
    observe("program", [sys.executable, __file__, "work"])
