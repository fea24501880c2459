from django.db import models


class UnsentTask(models.Model):  # type: ignore[misc]
    """A task that a transaction has enqueued. Its row is deleted when Holdfast has stored its job."""

    id = models.UUIDField(primary_key=True)
    backend = models.CharField(max_length=255)
    call = models.TextField()
    """The JSON of an `Enqueue`."""

    class Meta:
        default_permissions = ()
