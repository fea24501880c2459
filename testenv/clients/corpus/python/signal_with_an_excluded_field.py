# A signal may be a model with an excluded field.
# Output:
# approved by ada
import os

import pydantic

from holdfast_mq import Holdfast, Job

queue = Holdfast().queue(os.environ["QUEUE"])


class Approval(pydantic.BaseModel):
    name: str
    session: str = pydantic.Field(default="", exclude=True)


@queue.workflow("refund")
def refund(job: Job) -> str:
    approval = job.wait_for("approval", type=Approval)
    return f"approved by {approval and approval.name}"


with queue.worker():
    handle = refund.enqueue()
    handle.signal("approval", Approval(name="ada", session="s1"))
    print(handle.result(timeout=60))
