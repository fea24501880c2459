"""The readiness and liveness of a Celery worker."""

import os
from typing import Any

from celery import signals
from celery.exceptions import ImproperlyConfigured

from .._worker import _health
from .._worker._health import Health
from ..errors import InvalidError
from ._broker import Broker
from ._startup import PROBE_OPTION, uses_holdfast


class _Probe:
    def __init__(self, broker: Broker, address: str) -> None:
        self._broker = broker
        self._phase: str | None = "the worker is starting"
        self._close = _health.serve(address, self._check)  # which keeps this object alive for the signals
        signals.worker_ready.connect(self._on_ready)
        signals.worker_shutting_down.connect(self._on_shutting_down)
        signals.worker_shutdown.connect(self._on_shutdown)

    def _check(self) -> Health:
        link = self._broker.link
        outage = f"no connection: {problem}" if (problem := link.connection.problem) else None
        return _health.combine([Health(self._phase), Health(outage), *(feed.leases.health for feed in list(link.feeds))])

    def _on_ready(self, **_: object) -> None:
        self._phase = None

    def _on_shutting_down(self, **_: object) -> None:
        self._phase = "the worker is stopping"

    def _on_shutdown(self, **_: object) -> None:
        self._close()


def start(sender: Any, **_: object) -> None:
    """Serve the probe if it has an address. Only workers do, so producers and `celery beat` can share their settings."""
    app = sender.app
    address = app.conf.broker_transport_options.get(PROBE_OPTION) or os.environ.get(_health.ADDRESS_VARIABLE)
    if address and uses_holdfast(app):
        try:
            with app.connection_for_read() as connection:
                if connection.transport.driver_type != "holdfast":
                    raise InvalidError("the health probe needs a worker that reads from holdfast://; remove its address")
                _Probe(connection.transport.broker, address)
        except (InvalidError, ImproperlyConfigured) as error:
            raise SystemExit(str(error)) from None  # Celery only logs other exceptions of a signal's receiver
