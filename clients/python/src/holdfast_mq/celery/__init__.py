"""Holdfast as Celery's broker. Importing this module registers the scheme:

import holdfast_mq.celery

app = Celery(broker="holdfast://n1:4222;holdfast://n2:4222;holdfast://n3:4222")
"""

from celery import signals
from celery.worker.consumer import Gossip, Mingle
from kombu.transport import TRANSPORT_ALIASES

from . import _probe, _startup

__all__: list[str] = []

TRANSPORT_ALIASES["holdfast"] = f"{__name__}._transport:Transport"
# Workers exchange clocks and revoked tasks only on the transports that these steps list.
Mingle.compatible_transports.add("holdfast")
Gossip.compatible_transports.add("holdfast")
signals.worker_init.connect(_startup.check_pool)
signals.worker_init.connect(_probe.start)
signals.worker_ready.connect(_startup.warn_of_settings)
