# A purge rejects a tenant that is None, and covers every tenant if the argument is left out.
# Output:
# rejected
# 2
import os

from holdfast_mq import Holdfast, errors

queue = Holdfast().queue(os.environ["QUEUE"])
order = queue.task("order")(lambda: None)
for tenant in ("acme", "globex"):
    order.using(tenant=tenant).enqueue()
try:
    queue.purge(tenant=None)
except errors.InvalidError:
    print("rejected")
print(queue.purge())
