"""Holdfast as Celery's broker and result backend:

    app = Celery(broker="holdfast://n1:4222;holdfast://n2:4222;holdfast://n3:4222", backend="holdfast://")

Installing the package registers the scheme. Import this module if its entry points are missing, as in a frozen program.
"""

from celery import signals
from celery.app.backends import BACKEND_ALIASES
from celery.worker.consumer import Gossip, Mingle
from kombu.transport import TRANSPORT_ALIASES

from . import _outcomes, _probe, _quota, _startup

__all__: list[str] = []

TRANSPORT_ALIASES["holdfast"] = f"{__name__}._transport:Transport"
BACKEND_ALIASES["holdfast"] = f"{__name__}._backend:Backend"
# Workers exchange clocks and revoked tasks only on the transports that these steps list.
Mingle.compatible_transports.add("holdfast")
Gossip.compatible_transports.add("holdfast")
signals.worker_init.connect(_startup.check_worker)
signals.worker_init.connect(_probe.start)
signals.worker_ready.connect(_startup.warn_of_settings)
signals.task_received.connect(_outcomes.observe)
signals.task_internal_error.connect(_outcomes.report_internal_error)
signals.task_internal_error.connect(_quota.store_failure)
