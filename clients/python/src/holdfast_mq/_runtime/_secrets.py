"""Masks the secrets in errors and log lines. The other libraries have the same rules and the same test cases."""

import os
import re
from collections.abc import Iterable
from typing import NamedTuple

from ..errors import InvalidError

# The names of the query parameters that hold credentials.
_NAMES = (
    r"(?:x-(?:amz-|goog-)?)?(?:(?:(?:api|app|access|auth|secret|private|subscription|license)[-_]?)?key|"
    r"(?:(?:api|access|refresh|id|o?auth|session|security|private|bearer)[-_]?)?token|"
    r"(?:(?:api|app|client|consumer)[-_]?)?secret|(?:ssl)?password|passwd|passphrase|pass|pwd|"
    r"auth|authorization|credentials?|jwt|sig|signature)"
)
# The names that mean a credential also outside a URL, where "key" or "auth" could be anything.
_ANYWHERE = (
    r"(?:[\w.-]{0,64}?(?:password|passwd|passphrase|secret|[_-]pwd|[_-]pass)|pwd|"
    r"(?:[\w.-]{0,64}?[_.-])?(?:(?:api|app|access|auth|secret|private|subscription|license)[-_]?key|"
    r"(?:api|access|refresh|id|o?auth|session|security|private|bearer)[-_]?token)|token|authorization)"
)
_VARIABLE = re.compile(
    r"(?i)(?:PASSWORD|PASSWD|PASSPHRASE|SECRET|TOKEN|APIKEY|CREDENTIALS?|DSN|WEBHOOK(?:_URL)?|_KEY|_PASS|_PWD|_AUTH)"
    r"(?:_BASE|_?\d+)?$"
)
_MIN_VALUE = 6  # a shorter value of a variable, such as "false", is a setting
_RULES = (
    # A password may have an unescaped @ or /. Digits before a / are a port.
    (re.compile(r"""(://[^\s/:?#\["<>]*:)(?:[^\s/?#"<>]+|\d*[^\d\s/?#@"<>'),][^\s@"<>]{0,255})@"""), r"\1***@"),
    # A parser reads the part of a password before an unescaped / as a port, and quotes it.
    (
        re.compile(
            r"""(Invalid port: '|integer value as '|invalid port ":|Failed to parse: '[^\s:'/]*:)\d*[^\d\s'"][^\s'"]*"""
        ),
        r"\1***",
    ),
    # The value ends before the punctuation of the surrounding text. The URL may be in JSON or in another URL.
    (re.compile(rf"""(?i)((?:[?&;]|\\u0026|%3F|%26){_NAMES}(?:=|%3D))[^\s&#"<>\\]*[^\s&#"<>\\'),.:;\]]"""), r"\1***"),
    # A long user name in a URL is usually a token.
    (re.compile(r"""(://)[\w-]{16,}((?::[^\s/@]*)?@)"""), r"\1***\2"),
    # A value in quotes may have spaces. The name may be a key of JSON, or an item of a command line.
    (re.compile(rf"""(?i)((?:^|[^\w.-])-{{0,2}}{_ANYWHERE}(?:=|["']?: ?|["'] ?=> ?)b?["'])[^"'\n]+"""), r"\1***"),
    (re.compile(rf"""(?i)(["']--{_ANYWHERE}["'], ?["'])[^"'\n]+"""), r"\1***"),
    # An assignment, a flag, or a header whose name cannot be a word of a sentence.
    (
        re.compile(
            rf"""(?i)((?:^|[^\w.-])(?:-{{0,2}}{_ANYWHERE}=|--{_ANYWHERE} +|x-[\w-]{{0,64}}?(?:key|token|secret): ?))"""
            r"""-?[^\s&;"'<>\\-][^\s&;"'<>\\]*[^\s&;"'<>\\),.:\]]"""
        ),
        r"\1***",
    ),
    (re.compile(r"""(\b[A-Z][A-Z0-9_]{0,64}_TOKEN=)[^\s&;"'<>\\]*[^\s&;"'<>\\),.:\]]"""), r"\1***"),
    (re.compile(r"""(?i)(\bbearer +|\bauthorization: ?(?:basic|token) +)[\w.~+/=-]{5,}[\w~+/=-]"""), r"\1***"),
    # The login of curl's command line.
    (re.compile(r"""((?:^|[\s"'])(?:-u|--user)(?:[ =]|["'], ?)["']?[^\s:"']{1,255}:)[^\s"']*[^\s"'),.\]]"""), r"\1***"),
    # SQLAlchemy's errors, and then its log.
    (re.compile(r"(\[(?:SQL )?parameters: )[^\n]+"), r"\1***]"),
    (
        re.compile(
            r"(\[(?:generated in|cached since|no key|raw sql|caching disabled|insertmanyvalues)[^\]\n]{0,99}\] )[(\[{][^\n]+"
        ),
        r"\1***",
    ),
)
# urllib reads a password and its host as a port, and quotes them in two errors.
_PASSWORD_AS_PORT = re.compile(r"""(nonnumeric port: |with base 10: )(['"])\S+@""")
# aiohttp quotes such a port only in the cause of its error.
_PORT_IN_CAUSE = re.compile(r"""(with base 10: ['"])[^\s'"]+""")


def _secrets_of_environment() -> list[str]:
    """Return the longest first, because one may contain another. A program may set them at any time."""
    values = [os.environ.get(name, "").strip() for name in list(os.environ) if _VARIABLE.search(name)]
    return sorted((value for value in values if len(value) >= _MIN_VALUE), key=len, reverse=True)


class Mask(NamedTuple):
    """Call it before any truncation, which could separate a secret from the text that identifies it."""

    patterns: tuple[re.Pattern[str], ...] = ()

    @classmethod
    def of(cls, option: object) -> Mask:
        """Check the option secret_patterns."""
        problem = r'secret_patterns must be a list of regular expressions that match no empty text, such as [r"sk_live_\w+"]'
        if isinstance(option, str) or not isinstance(option, Iterable):
            raise InvalidError(problem)
        try:
            patterns = tuple(map(re.compile, option))
            matches_empty = any(pattern.search("") for pattern in patterns)
        except (re.error, TypeError) as error:
            raise InvalidError(f"{problem}: {error}") from None
        if matches_empty:
            raise InvalidError(problem)
        return cls(patterns)

    def __call__(self, text: str) -> str:
        for value in _secrets_of_environment():
            text = text.replace(value, "***")
        for pattern, replacement in _RULES:
            text = pattern.sub(replacement, text)
        if "nonnumeric port: " in text:
            text = _PASSWORD_AS_PORT.sub(r"\1\2***@", text)
        if "port can't be converted to integer" in text:
            text = _PORT_IN_CAUSE.sub(r"\1***", text)
        for pattern in self.patterns:
            text = pattern.sub("***", text)
        return text
