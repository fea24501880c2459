# A job's sequence passes serializers that take only exact types, and names its job although another has it as an ID.
# Output:
# [2, 2, 2]
# wanted
import marshal
import os

from holdfast_mq import Holdfast, Job

queue = Holdfast().queue(os.environ["QUEUE"])
seen: list[int] = []


@queue.task("order")
def order(job: Job) -> None:
    seen.append(job.seq)


order.using(id="2", delay="1h").enqueue()
with queue.worker():
    handle = order.using(id="wanted").enqueue()
    handle.result(timeout=60)
print(marshal.loads(marshal.dumps([handle.seq, handle.info().seq, seen[0]])))
print(order.handle(seq=seen[0]).info().id)
