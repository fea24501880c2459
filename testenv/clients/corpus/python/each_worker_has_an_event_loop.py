# An async handler that blocks delays no job of another queue.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: event-loop
# Output:
# the other queue's job ran meanwhile: True
import os
import threading

from holdfast_mq import Holdfast

client = Holdfast()
reports, mail = client.queue(os.environ["QUEUE"]), client.queue(os.environ["QUEUE"] + "MAIL")
blocking, sent = threading.Event(), threading.Event()


@reports.task("render")
async def render() -> bool:
    blocking.set()
    return sent.wait(20)


@mail.task("send")
async def send() -> None:
    sent.set()


with reports.worker(), mail.worker():
    report = render.enqueue()
    blocking.wait(45)
    send.enqueue()
    print("the other queue's job ran meanwhile:", report.result(timeout=45))
