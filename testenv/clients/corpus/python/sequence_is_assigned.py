# A program assigns the `seq` of a handle, and a test patches it.
# Output:
# second
# first
# second
import os
from unittest import mock

from holdfast_mq import Holdfast

order = Holdfast().queue(os.environ["QUEUE"]).task("order")(lambda: None)
handle = order.using(id="first").enqueue()
handle.seq = order.using(id="second").enqueue().seq
print(handle.info().id)
with mock.patch.object(handle, "seq", 1):
    print(handle.info().id)
print(handle.info().id)
