# NATS_JS_DOMAIN and NATS_TLS_FIRST may be set for other programs, which use another server.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: nats-variables
# Output:
# ready
import os
import signal

from holdfast_mq import Holdfast

signal.alarm(10)
os.environ |= {"NATS_JS_DOMAIN": "edge", "NATS_TLS_FIRST": "true"}
print(Holdfast().queue(os.environ["QUEUE"]).task("order")(lambda: None).enqueue().info().state)
