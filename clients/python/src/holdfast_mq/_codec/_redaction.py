"""Decides which of an error's fields may be stored. The other libraries have the same rules and the same test cases."""

import re
from typing import Any, Literal, NamedTuple

from .._runtime._secrets import Mask

Trust = Literal["application", "dependency", "body", "input"]
"""Which values may be stored: any, those that programs branch on, only those under the name of a code, or none."""

OMITTED: Any = object()

# These match names in snake case.
_CREDENTIAL = re.compile(
    r"(authorization|cookies?|passw(or)?ds?|passphrase|passcode|secrets?|tokens?|credentials?|connection_?string|"
    r"(api|access|private|secret|signing|encryption)_?keys?|(^|_)(auth|bearer|jwt|pwd?|pass|dsn|otp|pin|cvv|cvc))"
    r"(_(value|hash|header|string|confirmation|code))?_?\d*$"
)
_COUNT = re.compile(r"(tokens|pass)$")
_INPUT = re.compile(
    r"(^|_)(request|req|config|options|params|parameters|args|argv|arguments|bindings|values?|variables|query|sql|"
    r"statement|input|headers|env|cmd|command|payload|instance)$"
)
_BODY = re.compile(r"(^|_)(data|body|json|content|text|output|stdout|stderr|doc|document|row|record|fields)$")
_CODE = re.compile(r"(^|_)(codes?|status|type|kind|reason|errno|error|severity|category|constraint|sql_?state|retry_after)$")

_IDENTIFIER = re.compile(r"[\w$-]{1,64}", re.ASCII)
# A word such as declined, ECONNRESET, rate_limited or NotFound. Generated secrets have digits or mixed case.
_WORD = re.compile(r"([a-z]+(_[a-z]+)*|[A-Z]+(_[A-Z]+)*|([A-Z][a-z]{2,})+)?")
# Under the name of a code, also 23505, P2002 or auth/invalid-email.
_CODE_WORD = re.compile(r"(\w+([./-]\w+)*)?", re.ASCII)
_MAX_WORD = 64
_URL_PASSWORD = re.compile(r"://[^\s/@:]*:[^\s/@]+@")
_NAME_IN_TEXT = re.compile(r'(?:^|[\s?&;])([\w-]+)=|"([\w-]+)":')  # in a URL's query, a form or JSON


class FieldOptions(NamedTuple):
    """The paths, such as response.text, that are stored or left out despite the rules."""

    keep: tuple[str, ...] = ()
    omit: tuple[str, ...] = ()
    mask: Mask = Mask()
    """Masks the secrets in a message, and in the fields that are stored."""

    def kept_below(self, prefix: str) -> list[str]:
        """Return the next name of each kept path that has this prefix."""
        return [path.removeprefix(prefix).partition(".")[0] for path in self.keep if path.startswith(prefix)]


class Redaction:
    """Filters the fields of one error."""

    def __init__(self, options: FieldOptions) -> None:
        self._options = options
        self.omitted: set[str] = set()
        """The paths that the rules have left out."""

    def field(self, owner_trust: Trust, key: str, value: Any, prefix: str = "") -> Any:
        """Return the part of a field's JSON value that may be stored, or OMITTED."""
        options, path = self._options, prefix + key
        if path in options.omit or key in options.omit:
            return OMITTED
        if path in options.keep:
            return self._value("application", key, value, path) if isinstance(value, dict | list) else value
        trust = _narrow(owner_trust, key, value)
        if trust == "input" and not options.kept_below(path + "."):
            return self._omit(path)
        return self._value(trust, key, value, path)

    def _value(self, trust: Trust, key: str, value: Any, path: str) -> Any:
        if isinstance(value, list):
            return self._list(trust, key, value, path)
        if not isinstance(value, dict):
            if not _allows_scalar(trust, key, value):
                return self._omit(path)
            return self._options.mask(value) if isinstance(value, str) else value
        members = {name: self.field(trust, name, item, path + ".") for name, item in value.items()}
        kept = {name: item for name, item in members.items() if item is not OMITTED}
        return OMITTED if value and not kept else kept

    def _list(self, trust: Trust, key: str, values: list[Any], path: str) -> Any:
        """An item that is left out keeps its position. A dependency's bare items have no names that tell what they are."""
        bare: Trust = "body" if trust == "dependency" else trust
        items = [self._value(trust if isinstance(value, dict) else bare, key, value, path) for value in values]
        if items and all(item is OMITTED for item in items):
            return OMITTED
        blanks: list[Any] = [{} if isinstance(value, dict) else None for value in values]
        return [blank if item is OMITTED else item for item, blank in zip(items, blanks, strict=True)]

    def _omit(self, path: str) -> Any:
        self.omitted.add(path)
        return OMITTED


def _snake_case(name: str) -> str:
    return re.sub(r"([a-z\d])([A-Z])", r"\1_\2", name).replace("-", "_").lower()


def names_credential(name: str) -> bool:
    return bool(_CREDENTIAL.search(_snake_case(name)))


def _is_credential(name: str, value: object) -> bool:
    is_count = isinstance(value, int | float) and _COUNT.search(name)
    return bool(_CREDENTIAL.search(name)) and not isinstance(value, bool) and not is_count


def _has_credential(text: str) -> bool:
    names = (_snake_case(match[1] or match[2]) for match in _NAME_IN_TEXT.finditer(text))
    return bool(_URL_PASSWORD.search(text)) or any(map(_CREDENTIAL.search, names))


def _is_request(value: object) -> bool:
    names = set(map(_snake_case, value)) if isinstance(value, dict) else set()
    return "headers" in names and not names.isdisjoint(("url", "method"))


def _narrow(trust: Trust, key: str, value: object) -> Trust:
    """Return the trust in a field's value, given that in its owner."""
    name = _snake_case(key)
    if trust == "input" or _is_credential(name, value):
        return "input"
    if trust == "application" and not _is_request(value):
        return trust
    if _INPUT.search(name) or not _IDENTIFIER.fullmatch(key):
        return "input"
    return "body" if trust == "body" or _BODY.search(name) else "dependency"


def _allows_scalar(trust: Trust, key: str, value: object) -> bool:
    if trust == "application":
        return not (isinstance(value, str) and _has_credential(value))
    if value is None or isinstance(value, bool):
        return trust != "input"
    is_code = trust != "input" and bool(_CODE.search(_snake_case(key)))
    if not is_code and trust != "dependency":
        return False
    if not isinstance(value, str):
        return True
    return len(value) <= _MAX_WORD and bool((_CODE_WORD if is_code else _WORD).fullmatch(value))
