from django.apps import AppConfig


class HoldfastConfig(AppConfig):  # type: ignore[misc]
    name = "holdfast_mq.django"
    label = "holdfast_mq"
