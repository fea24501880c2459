# holdfast-mq runs the tasks of a module that patches with gevent, and stops at SIGTERM.
# Output:
# 42
# exit code 0
if __name__ != "__main__":
    from gevent import monkey

    monkey.patch_all()

import os
import subprocess
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("double")
def double(n: int) -> int:
    return 2 * n


if __name__ == "__main__":
    worker = subprocess.Popen(["holdfast-mq", Path(__file__).stem])
    print(double.enqueue(21).result(timeout=45))
    worker.terminate()
    print("exit code", worker.wait(45))
