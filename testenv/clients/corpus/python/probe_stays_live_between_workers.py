# With keep_health_port, a program that stops its worker and starts another stays live meanwhile.
# Closing the client frees the port.
# Output:
# running: live 200
# stopped: live 200 ready 503
# running: live 200
# stopped: live 200 ready 503
# the port is free
import os
import socket
from http.client import HTTPConnection

from holdfast_mq import Holdfast

client = Holdfast()
queue = client.queue(os.environ["QUEUE"])
queue.task("nothing")(lambda: None)
with socket.create_server(("127.0.0.1", 0)) as free:
    port = free.getsockname()[1]


def status(path: str) -> int:
    connection = HTTPConnection("127.0.0.1", port, timeout=45)
    connection.request("GET", path)
    return connection.getresponse().status


for host in ("127.0.0.1", "localhost"):
    with queue.worker(health_listen=f"{host}:{port}", keep_health_port=True):
        print("running: live", status("/livez"))
    print("stopped: live", status("/livez"), "ready", status("/readyz"))
client.close()
with socket.create_server(("127.0.0.1", port)):
    print("the port is free")
