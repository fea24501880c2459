# A subprocess that outlasts the grace period can remove its lock, as git does. One that ignores SIGTERM still ends.
# Output:
# lock: removed
# stubborn: ended
# handler: stopped
import os
import select
import signal
import subprocess
import sys
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])


def start(script: str, stderr: int | None = None) -> subprocess.Popen[bytes]:
    process = subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE, stderr=stderr)
    assert process.stdout and process.stdout.readline()
    return process


@queue.task("commit")
def commit() -> None:
    tidy = start("trap 'sleep 0.2; rm lock; exit' TERM; touch lock; sleep 60 & echo; wait")
    start("trap '' TERM; echo; exec sleep 60", stderr=sys.stdout.fileno())
    os.kill(os.getpid(), signal.SIGTERM)
    tidy.wait()
    Path("continued").touch()


if sys.argv[1:]:
    commit.enqueue()
    queue.work(grace=0)
else:
    worker = subprocess.Popen([sys.executable, __file__, "work"], stdout=subprocess.PIPE)
    worker.wait(45)
    is_closed = select.select([worker.stdout], [], [], 5)[0]  # the stubborn process has this pipe too
    print("lock:", "left" if Path("lock").exists() else "removed")
    print("stubborn:", "ended" if is_closed else "runs")
    print("handler:", "continued" if Path("continued").exists() else "stopped")
