"""Registers holdfast:// with kombu in programs that do not import `holdfast_mq.celery`.

kombu has no entry point for transports, but loads those of serializers when it is imported. That happens in every program
that uses kombu, so this package is separate from the library and does not import it.
"""

from kombu.transport import TRANSPORT_ALIASES

TRANSPORT_ALIASES["holdfast"] = "holdfast_mq.celery._transport:Transport"

NO_SERIALIZER = (None, None, "application/x-holdfast")  # it has neither an encoder nor a decoder
