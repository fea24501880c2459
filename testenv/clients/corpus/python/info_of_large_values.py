# The info of a job has its large arguments while the server has them, and marks each value that it leaves out.
# Output:
# dead 5000 4000 False
# done Omitted Omitted None True
import os

from holdfast_mq import Holdfast, Job, Omitted, PermanentError
from holdfast_mq.errors import JobFailedError

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.workflow("report")
def report(job: Job, text: str, fails: bool) -> None:
    for page in range(10 if fails else 300):
        job.step(f"page-{page}", lambda: text[:4000])
    job.step("nothing", lambda: None)
    if fails:
        raise PermanentError("broken")


with queue.worker():
    dead, done = report.enqueue("x" * 5000, True), report.enqueue("x" * 5000, False)
    done.result(timeout=60)
    try:
        dead.result(timeout=60)
    except JobFailedError:
        info = dead.info()
        print(info.state, len(info.args["text"]), len(info.steps["page-9"]), info.steps_truncated)
    info = done.info()
    assert info.steps["page-299"] == Omitted(4002)
    kinds = type(info.args).__name__, type(info.steps["page-299"]).__name__
    print(info.state, *kinds, info.steps["nothing"], info.steps_truncated)
