# A wrapper such as opentelemetry-instrument configures the process that runs the jobs. This one applies only once,
# through sitecustomize, and opens a port.
# Output:
# traced, with the option fast
import os
import socket
import subprocess
import sys
from pathlib import Path
from shutil import which

from holdfast_mq import Holdfast

AGENT = """
import os, socket, sys
os.environ["PYTHONPATH"] = os.environ["PYTHONPATH"].partition(os.pathsep)[2]
exporter = socket.create_server(("127.0.0.1", int(os.environ.pop("AGENT_PORT"))))
sys.agent = "traced"
"""

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("describe")
def describe() -> str:
    return f"{getattr(sys, 'agent', 'not traced')}, with the option {sys._xoptions.get('mode')}"


if __name__ == "__main__":
    Path("agent").mkdir()
    Path("agent/sitecustomize.py").write_text(AGENT)
    with socket.create_server(("127.0.0.1", 0)) as free:
        os.environ["AGENT_PORT"] = str(free.getsockname()[1])
    os.environ["PYTHONPATH"] = os.path.abspath("agent") + os.pathsep + os.environ["PYTHONPATH"]
    worker = subprocess.Popen([sys.executable, "-X", "mode=fast", str(which("holdfast-mq")), Path(__file__).stem])
    print(describe.enqueue().result(timeout=45))
    worker.terminate()
    worker.wait(45)
