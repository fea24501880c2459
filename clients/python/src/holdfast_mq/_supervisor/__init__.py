"""The processes of `holdfast-mq` and of Django's `holdfast_work`.

`_launch` turns the command into a `_supervisor`, which starts each `_process` and exchanges status and orders with it
over a `_link`.
"""
