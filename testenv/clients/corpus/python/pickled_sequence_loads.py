# A sequence that release 0.5.0 has pickled still loads, and so does one that is pickled now.
# Output:
# 1 1
import os
import pickle

from holdfast_mq import Holdfast

handle = Holdfast().queue(os.environ["QUEUE"]).task("order")(lambda: None).enqueue()
stored = b"\x80\x02c__builtin__\nlong\nq\x00K\x01\x85q\x01Rq\x02."
print(pickle.loads(stored), pickle.loads(pickle.dumps(handle.info())).seq)
