# A running worker exits if it cannot declare its queue again, so that its service manager reports the failure.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: outages
# Output:
# exit code 1
import os
import signal
import subprocess
import sys

from holdfast_mq import Holdfast

name = os.environ["QUEUE"]
queue = Holdfast().queue(name, tenant_token=2)


@queue.task("nothing")
def nothing() -> None:
    pass


if sys.argv[1:]:
    queue.work()
else:
    worker = subprocess.Popen([sys.executable, __file__, "work"])
    nothing.using(tenant="acme").enqueue().result(timeout=45)
    worker.send_signal(signal.SIGSTOP)
    subprocess.run(["holdfast", "queue", "rm", name, "--force"], check=True, stdout=sys.stderr)
    subprocess.run(["holdfast", "queue", "add", name], check=True, stdout=sys.stderr)
    worker.send_signal(signal.SIGCONT)
    print("exit code", worker.wait(30))
