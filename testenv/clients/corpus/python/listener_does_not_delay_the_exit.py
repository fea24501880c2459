# A thread that only listens on a port does not get the grace period.
# Output:
# exit code 0
import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("listen")
def listen() -> None:
    threading.Thread(target=HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler).serve_forever, daemon=False).start()


if __name__ == "__main__":
    worker = subprocess.Popen(["holdfast-mq", Path(__file__).stem, "--grace", "1h"])
    listen.enqueue().result(timeout=45)
    worker.terminate()
    print("exit code", worker.wait(45))
