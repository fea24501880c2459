# A filter that is None selects the jobs of every tenant.
# Output:
# 2
import os

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])
order = queue.task("order")(lambda: None)
for tenant in ("acme", "globex"):
    order.using(tenant=tenant).enqueue()
print(queue.purge(tenant=None))
