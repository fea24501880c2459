# The public modules and the logger keep their names, and a pickled error keeps its class.
# Output:
# holdfast_mq
# JobDeadError
import logging
import os
import pickle

import holdfast_mq.celery
import holdfast_mq.errors
import holdfast_mq.otel
import holdfast_mq.testing

queue = holdfast_mq.Holdfast().queue(os.environ["QUEUE"])
loggers = set()
logging.getLogger("holdfast_mq").addFilter(lambda record: loggers.add(record.name))


@queue.task("broken")
def broken() -> None:
    raise holdfast_mq.PermanentError("no such user")


with queue.worker():
    try:
        broken.enqueue().result(timeout=60)
    except holdfast_mq.errors.JobDeadError as error:
        stored = pickle.dumps(error)
print(*loggers)
print(type(pickle.loads(stored)).__name__)
