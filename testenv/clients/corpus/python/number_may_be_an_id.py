# With numbers as IDs, a number that is also a sequence of this client cancels nothing. A handle's own `seq` still works.
# Since: 0.5.0
# Broken: 0.6.0
# Compat: numeric-ids
# Output:
# ambiguous
# ['ready', 'ready']
# ['ready', 'cancelled']
import os

from holdfast_mq import Holdfast
from holdfast_mq.errors import InvalidError

order = Holdfast().queue(os.environ["QUEUE"]).task("order")(lambda: None)
handles = [order.using(id=id).enqueue() for id in ("2", "7")]
sequences = [handle.seq for handle in handles]
try:
    order.handle(2).cancel()
except InvalidError:
    print("ambiguous")
print([handle.info().state for handle in handles])
order.handle(sequences[1]).cancel()
print([handle.info().state for handle in handles])
