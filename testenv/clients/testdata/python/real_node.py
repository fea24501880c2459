"""Test nodes are isolated from each other and from the application's server, and nothing outlives a killed run."""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from holdfast_mq import Holdfast
from holdfast_mq.testing import TestClient, TestNode

queue = Holdfast(os.environ["NATS_URL"]).queue("REAL_NODE")
double = queue.task("double")(lambda number: 2 * number)
KILLED = "import os; from holdfast_mq.testing import TestNode; TestNode().__enter__(); os.kill(os.getpid(), 9)"

double.using(id="own").enqueue(1)
os.environ["NATS_CREDS"] = "missing.creds"
with TestClient(), TestNode() as node:
    assert (os.environ["NATS_URL"], os.environ.get("NATS_CREDS")) == (node.url, None)
    double.using(delay="1h").enqueue(2)
    with TestNode() as inner:
        assert inner.url != node.url and not list(queue.jobs())
        forgotten = queue.worker().__enter__()
        assert double.enqueue(3).result(timeout=60) == 6
    assert not forgotten.healthy
    assert [job.args for job in queue.jobs()] == [{"number": 2}]
assert os.environ.pop("NATS_CREDS") == "missing.creds"
assert [job.id for job in queue.jobs()] == ["own"]

with tempfile.TemporaryDirectory() as directory:
    assert subprocess.run([sys.executable, "-c", KILLED], env=os.environ | {"TMPDIR": directory}).returncode == -9
    deadline = time.monotonic() + 60
    while left := list(Path(directory).iterdir()):  # the node removes its directory last
        assert time.monotonic() < deadline, left
        time.sleep(0.02)
