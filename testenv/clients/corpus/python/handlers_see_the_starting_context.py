# Async handlers see the context variables of the worker's start, and not each other's changes.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: context
# Output:
# shop shop
import contextvars
import os

from holdfast_mq import Holdfast

application = contextvars.ContextVar("application", default="none")
application.set("shop")
queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("read")
async def read() -> str:
    name = application.get()
    application.set("changed")
    return name


with queue.worker():
    print(read.enqueue().result(timeout=45), read.enqueue().result(timeout=45))
