"""A backend for `django.tasks`, and the command `manage.py holdfast_work`.

INSTALLED_APPS += ["holdfast_mq.django"]
TASKS = {"default": {"BACKEND": "holdfast_mq.django.HoldfastBackend"}}
"""

from ._backend import HoldfastBackend
from ._labels import with_labels

__all__ = ["HoldfastBackend", "with_labels"]
