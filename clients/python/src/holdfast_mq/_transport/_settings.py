"""The options of a connection."""

import os
import re
import socket
import ssl
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

lazy from nats.aio.client import RawCredentials

from ..errors import InvalidError
from ._wire import check_token

DEFAULT_TIMEOUT = 15.0

_CREDENTIALS = re.compile(r"BEGIN NATS USER JWT.*\n.+\n(?s:.*)BEGIN USER NKEY SEED.*\n\w{58}\n")


@dataclass(repr=False)
class Settings:
    """How to connect. A field that is None is read from the variable NATS_<FIELD> when the connection opens."""

    url: str | None = None
    user: str | None = None
    password: str | None = None
    token: str | None = None
    creds: str | None = None
    nkey: str | None = None
    ca: str | None = None
    cert: str | None = None
    key: str | None = None
    inbox_prefix: str | None = None
    name: str | None = None
    js_domain: str | None = None
    tls_first: bool | None = None
    timeout: float = DEFAULT_TIMEOUT
    """How long a call is retried without progress."""

    def get(self, name: str) -> str | None:
        return getattr(self, name) or _variable(name)

    def variable_hint(self, name: str) -> str:
        """Return advice for an error that the setting may have caused, if it comes from its variable."""
        if getattr(self, name) is not None or (_variable(name) or "false").lower() in ("false", "0"):
            return ""
        return f"; NATS_{name.upper()} is set, so unset it for this process if it is meant for other programs"

    def urls(self) -> list[str]:
        urls = [url.strip() for url in (self.get("url") or "127.0.0.1").split(",")]
        return [url if "://" in url else f"nats://{url}" for url in urls]

    def api_prefix(self) -> str:
        domain = self.get("js_domain")
        return f"$JS.{check_token('js_domain or NATS_JS_DOMAIN', domain)}.API" if domain else "$JS.API"

    def options(self) -> dict[str, Any]:
        """Return the arguments of nats-py's connect. It reads the files, so a reconnect sees renewed ones."""
        self.api_prefix()  # a bad domain must not go unnoticed until the first request
        first = urlsplit(self.urls()[0])
        user, password, token = self.get("user"), self.get("password"), self.get("token")
        if first.username and first.password:
            user, password = unquote(first.username), unquote(first.password)
        elif first.username:
            token = unquote(first.username)
        tls_first, creds, nkey = self._tls_first(), self.get("creds"), self.get("nkey")
        secure = first.scheme == "tls" or tls_first or self.get("ca") or self.get("cert")
        return {
            "name": self.name,
            "user": user,
            "password": password,
            "token": token,
            "tls": self._tls_context() if secure else None,
            "tls_handshake_first": tls_first,
            "user_credentials": _read_credentials(creds) if creds else None,
            "nkeys_seed_str": _read_seed(nkey) if nkey and not creds else None,
            "inbox_prefix": self.get("inbox_prefix") or "_INBOX",
        }

    def worker_name(self) -> str:
        return self.name or f"{socket.gethostname()}-{os.getpid()}"

    def _tls_first(self) -> bool:
        text = str(self.get("tls_first") or False if self.tls_first is None else self.tls_first).lower()
        if text not in ("true", "1", "false", "0"):
            raise InvalidError(f"tls_first or NATS_TLS_FIRST must be true or false, not {text!r}")
        return text in ("true", "1")

    def _tls_context(self) -> ssl.SSLContext:
        ca, cert, key = self.get("ca"), self.get("cert"), self.get("key")
        try:
            context = ssl.create_default_context(cafile=ca)
            if cert:
                context.load_cert_chain(cert, key)
        except OSError as error:  # which names no file
            files = ", ".join(str(path) for path in (ca, cert, key) if path)
            kind = InvalidError if isinstance(error, FileNotFoundError) else OSError
            raise kind(f"reading the certificate files {files}: {error}") from None
        return context


VARIABLES = [f"NATS_{field.name.upper()}" for field in fields(Settings) if field.name not in ("name", "timeout")]


def _variable(name: str) -> str | None:
    """Read a variable as a node does, without the white space and quotes around its value."""
    text = os.environ.get(f"NATS_{name.upper()}", "").strip()
    if len(text) > 1 and text[0] == text[-1] and text[0] in "\"'":
        text = text[1:-1].strip()
    if name == "token":  # the nodes' token file has a second line during a rotation
        text = text.partition("\n")[0].strip()
    return text or None


def _read_credentials(path: str) -> RawCredentials:
    """nats-py would read the file twice, and loop for ever in one that a renewal has not filled yet."""
    text = Path(path).read_text(errors="replace")
    if not _CREDENTIALS.search(text):
        raise InvalidError(f"the credentials file {path} lacks a user's JWT or seed")
    return RawCredentials(text)


def _read_seed(path: str) -> str:
    if not re.fullmatch(r"S\w{57}", seed := Path(path).read_text(errors="replace").strip()):
        raise InvalidError(f"the file {path} is not an NKey seed")
    return seed
