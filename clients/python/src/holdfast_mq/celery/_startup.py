"""Reads and checks Celery's settings."""

import re
import ssl
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from celery.exceptions import ImproperlyConfigured
from kombu import Connection
from kombu.utils.compat import detect_environment
from kombu.utils.url import parse_url

from .._runtime._io import log, warn_once
from .._transport import _wire
from .._transport._settings import Settings
from ..errors import InvalidError
from . import _priorities
from ._prefetch import MAX_PREFETCH

PROBE_OPTION = "health_listen"
PREFIX_OPTION = "queue_prefix"
SECRETS_OPTION = "secret_patterns"
_ORDER_OPTION = "priority_order"
_BACKEND_OPTIONS = ("stream", "timeout", "ssl", "global_keyprefix")
_OPTIONS = ("creds", "nkey", "inbox_prefix", "js_domain", "tls_first")
_KOMBU_OPTIONS = ("max_retries", "interval_start", "interval_step", "interval_max", "connect_retries_timeout")
_TLS_FILES = {"ca_certs": "ca", "certfile": "cert", "keyfile": "key"}


def connection_settings(client: Any) -> Settings:
    """Return the settings of a kombu connection. Its alternate URLs are the other nodes of the cluster."""
    own = {name: getattr(client, name) for name in ("hostname", "port", "userid", "password", "virtual_host")}
    servers = [parse_url(url) for url in client.alt] or [own]
    if any(server.get("transport", "holdfast") != "holdfast" for server in servers):
        raise ImproperlyConfigured("every URL in a list of nodes must start with holdfast://")
    if any(server["virtual_host"] not in (None, "/") for server in servers):
        raise ImproperlyConfigured("a holdfast:// URL has no path; use accounts to separate applications")
    settings = Settings(**{name: client.transport_options.get(name) for name in _OPTIONS})
    user, password = (servers[0][name] or own[name] for name in ("userid", "password"))
    if user:
        settings.user, settings.password = user, password
    else:
        settings.token = password
    hosts = [(server["hostname"], server["port"] or 4222) for server in servers if server["hostname"]]
    settings.url = ",".join(f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in hosts)
    if client.ssl:
        settings.url = ",".join(url.replace("nats://", "tls://") for url in settings.urls())
    for name, value in client.ssl.items() if isinstance(client.ssl, dict) else ():
        name = name.removeprefix("ssl_")  # as for Redis
        if name in _TLS_FILES:
            setattr(settings, _TLS_FILES[name], str(value))
        elif (name, value) != ("cert_reqs", ssl.CERT_REQUIRED):
            raise ImproperlyConfigured(
                f"broker_use_ssl takes only {', '.join(_TLS_FILES)}, not {name}; the server's certificate is always verified"
            )
    return settings


def backend_settings(app: Any, url: str) -> tuple[Settings, str, float]:
    """Return the connection, the stream and the timeout of the result backend. It has the defaults of a Holdfast broker."""
    check_environment()
    options = dict(app.conf.result_backend_transport_options or {})
    if unused := sorted(options.keys() - {*_OPTIONS, *_BACKEND_OPTIONS}):
        warn_once(f"holdfast:// does not use these result_backend_transport_options: {', '.join(unused)}")
    stream, timeout = options.get("stream", "celery-task-results"), options.get("timeout", 60)
    if not isinstance(stream, str) or not re.fullmatch(r"[\w-]{1,255}", stream):
        raise ImproperlyConfigured(f"the result backend's stream must have only letters, digits, - and _, not {stream!r}")
    if not isinstance(timeout, int | float) or timeout <= 0:
        raise ImproperlyConfigured(f"the result backend's timeout must be a positive number of seconds, not {timeout!r}")
    if "holdfast://" in f"{app.conf.broker_write_url} {app.conf.broker_transport}://":
        own_url = None if url.rstrip("/") == "holdfast:" else url
        client = app.connection_for_write(own_url, ssl=options.get("ssl"), transport_options=options)
    else:
        client = Connection(url, ssl=options.get("ssl"), transport_options=options)
    return connection_settings(client), stream, timeout


def has_redis_priorities(options: dict[str, Any]) -> bool:
    """Report whether priority 0 runs first. Warn if the transport's options suggest that, but do not ask for it."""
    order = options.get(_ORDER_OPTION)
    if order not in (None, "redis", "rabbitmq"):
        raise ImproperlyConfigured(f'{_ORDER_OPTION} must be "redis" (0 runs first) or "rabbitmq" (9 does), not {order!r}')
    if order is None and ("priority_steps" in options or options.get("queue_order_strategy") == "priority"):
        warn_once(
            "broker_transport_options has priority_steps or queue_order_strategy for Redis, where priority 0 runs first, "
            f'but holdfast:// runs 9 first; add "{_ORDER_OPTION}": "redis" to keep the order of Redis, or else "rabbitmq"'
        )
    return bool(order == "redis")


def check_environment() -> None:
    if detect_environment() == "eventlet":
        raise ImproperlyConfigured(
            "holdfast:// does not work with eventlet, because it needs a real thread to renew leases; "
            "use --pool gevent, threads, prefork or solo"
        )


def uses_holdfast(app: Any) -> bool:
    return "holdfast://" in f"{app.conf.broker_read_url} {app.conf.broker_write_url} {app.conf.broker_transport}://"


def check_queue_names(queues: Iterable[str]) -> None:
    """Reject two queues that would have the same job queue, because the workers of each would run the tasks of both."""
    owners: dict[str, str] = {}
    for queue in queues:
        name = _wire.queue_for(queue)
        if owners.setdefault(name, queue) != queue:
            raise InvalidError(f"the queues {owners[name]} and {queue} would share the job queue {name}; rename one of them")


def durable_queues(app: Any) -> list[Any]:
    return [queue for queue in list(app.amqp.queues.values()) if not queue.auto_delete and not queue.exclusive]


def configured_options(app: Any) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the options for sending tasks that are known without a call, each with the name of its setting."""
    yield "task_default_priority", {"priority": app.conf.task_default_priority}
    for name, task in list(app.tasks.items()):
        yield f"the task {name}", {option: getattr(task, option, None) for option in ("queue", "priority")}
    for name, entry in (app.conf.beat_schedule or {}).items():
        yield f"the entry {name} of beat_schedule", entry.get("options") or {}
    for router in app.amqp.routes:
        for route in [*getattr(router, "map", {}).values(), *getattr(router, "patterns", {}).values()]:
            yield "task_routes", route if isinstance(route, Mapping) else {"queue": route}


def _check_priorities(app: Any) -> None:
    """Reject the priorities that no queue accepts, before a task fails to send them."""
    zero_first = has_redis_priorities(app.conf.broker_transport_options)
    maxima = [app.conf.task_queue_max_priority, *map(_priorities.maximum_of, durable_queues(app))]
    lowest = min((int(maximum) for maximum in maxima if maximum is not None), default=None)
    for setting, options in configured_options(app):
        try:
            _priorities.to_job_priority(options.get("priority") or 0, lowest, zero_first=zero_first)
        except InvalidError as error:
            raise ImproperlyConfigured(f"{setting}: {error}") from None


def _check_prefetch(worker: Any) -> None:
    if not worker.prefetch_multiplier and worker.concurrency > MAX_PREFETCH:
        raise ImproperlyConfigured(
            f"with worker_prefetch_multiplier = 0, a worker holds at most {MAX_PREFETCH} tasks, "
            f"which cannot fill a concurrency of {worker.concurrency}; set the multiplier to 1 or more"
        )


def check_worker(sender: Any, **_: object) -> None:
    try:
        if uses_holdfast(sender.app):
            check_environment()
            check_queue_names(queue.name for queue in durable_queues(sender.app))
            _check_priorities(sender.app)
            _check_prefetch(sender)
    except (ImproperlyConfigured, InvalidError) as error:
        raise SystemExit(str(error)) from None  # Celery only logs other exceptions of a signal's receiver


def warn_of_settings(sender: Any, **_: object) -> None:
    app = sender.app
    if not uses_holdfast(app):
        return
    tasks = [task for name, task in app.tasks.items() if not name.startswith("celery.")]
    if early := [task.name for task in tasks if not task.acks_late]:
        log.warning("a worker that is killed fails its running tasks (%s); set task_acks_late = True", _some(early))
    if unused := sorted(
        app.conf.broker_transport_options.keys()
        - {PROBE_OPTION, PREFIX_OPTION, SECRETS_OPTION, _ORDER_OPTION, *_OPTIONS, *_KOMBU_OPTIONS}
    ):
        log.warning("holdfast:// does not use these broker_transport_options: %s", ", ".join(unused))


def _some(names: list[str]) -> str:
    return min(names) + (f" and {len(names) - 1} more" if len(names) > 1 else "")
