# Under systemd's Type=notify, the module reports readiness from the process that systemd has started.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: supervisor
# Output:
# READY=1 from the main process: True
# exit code 0
import os
import socket
import struct
import subprocess
from pathlib import Path

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])
systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)


@queue.task("nothing")
def nothing() -> None:
    pass


if __name__ != "__main__":
    systemd.sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
else:
    systemd.bind("notify")
    systemd.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
    systemd.settimeout(45)
    worker = subprocess.Popen(["holdfast-mq", Path(__file__).stem], env=os.environ | {"NOTIFY_SOCKET": "notify"})
    message, [(_, _, credentials)], _, _ = systemd.recvmsg(100, 100)
    print(message.decode(), "from the main process:", struct.unpack("3i", credentials)[0] == worker.pid)
    nothing.enqueue().result(timeout=45)
    worker.terminate()
    print("exit code", worker.wait(45))
