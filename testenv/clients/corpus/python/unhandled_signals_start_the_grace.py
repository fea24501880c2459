# A signal that the application handles reaches it. Another one, also to the whole process group, lets running jobs finish.
# Output:
# the application got SIGUSR1
# the job finished in attempt 1
# exit code 1
import faulthandler
import os
import signal
import subprocess
import time
from pathlib import Path

from holdfast_mq import Holdfast, Job

queue = Holdfast().queue(os.environ["QUEUE"])


def wait_for(name: str, text: str = "") -> None:
    deadline = time.monotonic() + 45
    while not (Path(name).exists() and text in Path(name).read_text()):
        assert time.monotonic() < deadline, name
        time.sleep(0.02)


@queue.task("hold")
def hold(job: Job) -> str:
    Path("started").touch()
    wait_for("released")
    return f"the job finished in attempt {job.attempt}"


if __name__ != "__main__":
    faulthandler.register(signal.SIGUSR1)  # a handler in C, which the module `signal` does not see
else:
    signal.signal(signal.SIGHUP, signal.SIG_DFL)  # under nohup, the worker would inherit that it is ignored
    with open("log", "w") as log:
        worker = subprocess.Popen(["holdfast-mq", Path(__file__).stem], stderr=log, start_new_session=True)
    try:
        job = hold.enqueue()
        wait_for("started")
        worker.send_signal(signal.SIGUSR1)
        wait_for("log", "in hold")
        print("the application got SIGUSR1")
        os.killpg(worker.pid, signal.SIGHUP)
        wait_for("log", "no handler for SIGHUP")
        os.killpg(worker.pid, signal.SIGQUIT)
        os.killpg(worker.pid, signal.SIGUSR2)
        Path("released").touch()
        print(job.result(timeout=45))
        print("exit code", worker.wait(45))
    finally:
        worker.kill()
