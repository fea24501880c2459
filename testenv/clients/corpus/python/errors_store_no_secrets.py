# The errors of HTTP clients and SQLAlchemy store codes, and nothing of the request. Those of the application keep data.
# Output:
# requests 503 503 safe
# httpx 503 503 safe
# sqlalchemy False False safe
# own sold_out sold_out safe
import os
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import httpx
import requests
import sqlalchemy

from holdfast_mq import Holdfast, Job, StepFailedError

SECRETS = {"login": "swordfish", "card": 987654321098}


class Unavailable(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_error(503, explain=body.decode())


class SoldOut(Exception):
    def __init__(self) -> None:
        self.code, self.advice, self.access_token = "sold_out", "Try tomorrow", "swordfish"


server = HTTPServer(("127.0.0.1", 0), Unavailable)
threading.Thread(target=server.serve_forever, daemon=True).start()
queue = Holdfast().queue(os.environ["QUEUE"])


def call(name: str) -> None:
    if name == "own":
        raise SoldOut
    if name == "sqlalchemy":
        with sqlalchemy.create_engine("sqlite://").connect() as connection:
            connection.execute(sqlalchemy.text("INSERT INTO missing VALUES (:login, :card, 'swordfish')"), SECRETS)
    post = requests.post if name == "requests" else httpx.post
    post(f"http://127.0.0.1:{server.server_port}/swordfish", json=SECRETS, headers={"x": "swordfish"}).raise_for_status()


child = queue.task("child", max_attempts=1)(call)


@queue.workflow("parent", max_attempts=1)
def parent(job: Job, name: str) -> list[Any]:
    of_task = job.map("child", [child.call(name)], settled=True)[0].__cause__.fields
    try:
        job.step("call", lambda: call(name))
    except StepFailedError as error:
        return [of_task, error.fields]
    return []


def branch(name: str, fields: dict[str, Any]) -> object:
    if name == "own":
        return fields["advice"] == "Try tomorrow" and fields["code"]
    return fields["connection_invalidated"] if name == "sqlalchemy" else fields["response"]["status_code"]


with queue.worker():
    for name in ("requests", "httpx", "sqlalchemy", "own"):
        stored = parent.enqueue(name).result(timeout=45)
        leaks = any(str(secret) in str(stored) for secret in SECRETS.values())
        print(name, *(branch(name, fields) for fields in stored), stored if leaks else "safe")
