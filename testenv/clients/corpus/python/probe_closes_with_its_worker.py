# Once a worker has stopped, its liveness check fails, and a successor can take the port.
# Output:
# the port is free
import os
import socket

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])
nothing = queue.task("nothing")(lambda: None)
with socket.create_server(("127.0.0.1", 0)) as free:
    port = free.getsockname()[1]

with queue.worker(health_listen=f"127.0.0.1:{port}"):
    nothing.enqueue().result(timeout=45)
with socket.create_server(("127.0.0.1", port)):
    print("the port is free")
