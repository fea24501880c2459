"""Masks the secrets in the arguments of an exception that the result backend stores."""

import ast

from .._runtime._secrets import Mask
from .._workflow._failures import message_of


def has_secret(error: BaseException, mask: Mask) -> bool:
    text = f"{message_of(error)}\n{error.args!r}"
    return mask(text) != text


def masked(value: object, mask: Mask) -> object:
    """Mask a container as one text, because a key or an earlier item may identify a secret."""
    if isinstance(value, str):
        return mask(value)
    original = repr(value)
    text = mask(original)
    if text == original:
        return value
    try:
        return ast.literal_eval(text)
    except ValueError, SyntaxError:
        return text
