"""Reads and checks Celery's settings."""

from __future__ import annotations

import ssl
from typing import Any

from celery.exceptions import ImproperlyConfigured
from kombu.utils.compat import detect_environment
from kombu.utils.url import parse_url

from .._io import log
from .._settings import Settings

PROBE_OPTION = "health_listen"
_OPTIONS = ("creds", "nkey", "inbox_prefix", "js_domain", "tls_first")
_KOMBU_OPTIONS = ("max_retries", "interval_start", "interval_step", "interval_max", "connect_retries_timeout")
_TLS_FILES = {"ca_certs": "ca", "certfile": "cert", "keyfile": "key"}


def connection_settings(client: Any) -> Settings:
    """Return the settings of a kombu connection. Its alternate URLs are the other nodes of the cluster."""
    own = {name: getattr(client, name) for name in ("hostname", "port", "userid", "password", "virtual_host")}
    servers = [parse_url(url) for url in client.alt] or [own]
    if any(server.get("transport", "holdfast") != "holdfast" for server in servers):
        raise ImproperlyConfigured("every URL of broker_url must start with holdfast://")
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


def check_environment() -> None:
    if (environment := detect_environment()) != "default":
        raise ImproperlyConfigured(
            f"holdfast:// does not work with {environment}, because it needs a real thread to renew leases; "
            "use --pool threads, prefork or solo"
        )


def uses_holdfast(app: Any) -> bool:
    return "holdfast://" in f"{app.conf.broker_read_url} {app.conf.broker_write_url} {app.conf.broker_transport}://"


def check_pool(sender: Any, **_: object) -> None:
    try:
        if uses_holdfast(sender.app):
            check_environment()
    except ImproperlyConfigured as error:
        raise SystemExit(str(error)) from None  # Celery only logs other exceptions of a signal's receiver


def warn_of_settings(sender: Any, **_: object) -> None:
    app = sender.app
    if not uses_holdfast(app):
        return
    tasks = [task for name, task in app.tasks.items() if not name.startswith("celery.")]
    if early := [task.name for task in tasks if not task.acks_late]:
        log.warning("a worker that is killed loses its running tasks (%s); set task_acks_late = True", _some(early))
    setting = "acks_on_failure" if hasattr(app.Task, "acks_on_failure") else "acks_on_failure_or_timeout"  # before 5.7
    if hidden := [task.name for task in tasks if getattr(task, setting)]:
        log.warning("failed tasks show as done and leave no dead letter (%s); set task_%s = False", _some(hidden), setting)
    if unused := sorted(app.conf.broker_transport_options.keys() - {PROBE_OPTION, *_OPTIONS, *_KOMBU_OPTIONS}):
        log.warning("holdfast:// does not use these broker_transport_options: %s", ", ".join(unused))


def _some(names: list[str]) -> str:
    return min(names) + (f" and {len(names) - 1} more" if len(names) > 1 else "")
