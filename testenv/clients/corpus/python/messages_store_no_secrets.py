# The messages, stacks and log lines of HTTP clients, SQLAlchemy and subprocesses are stored without their secrets.
# Output:
# requests masked
# httpx masked
# sqlalchemy masked
# subprocess masked
import logging
import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx
import requests
import sqlalchemy

from holdfast_mq import Holdfast, Job, JobLogHandler

logging.getLogger("httpx").setLevel(logging.INFO)
logging.getLogger().addHandler(JobLogHandler())
server = HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler)  # it replies 501
threading.Thread(target=server.serve_forever, daemon=True).start()
SECRET = "swordfish"
URL = f"http://user:{SECRET}@127.0.0.1:{server.server_port}/x?api_key={SECRET}&order=17"
CALLS = {
    "requests": lambda: requests.get(URL).raise_for_status(),
    "httpx": lambda: httpx.get(URL).raise_for_status(),
    "sqlalchemy": lambda: sqlalchemy.create_engine("sqlite://").connect().exec_driver_sql("SELECT ?, order=17", (SECRET,)),
    "subprocess": lambda: subprocess.run(["false", URL], check=True),
}
queue = Holdfast().queue(os.environ["QUEUE"])


@queue.task("call", backoff="1ms")
def call(job: Job, name: str) -> None:
    if job.attempt == 1:
        CALLS[name]()


with queue.worker():
    for name in CALLS:
        handle = call.enqueue(name)
        stored = str([list(handle.follow(timeout=45)), handle.info()])
        print(name, "masked" if SECRET not in stored and "order=17" in stored else stored)
