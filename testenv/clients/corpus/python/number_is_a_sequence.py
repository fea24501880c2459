# A number from another process is a sequence, even if another job has it as its ID.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: handles
# Output:
# wanted
import os

from holdfast_mq import Holdfast

order = Holdfast().queue(os.environ["QUEUE"]).task("order")(lambda: None)
order.using(id="2").enqueue()
order.using(id="wanted").enqueue()
print(Holdfast().queue(os.environ["QUEUE"]).handle(2).info().id)
