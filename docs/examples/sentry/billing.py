import sentry_sdk
from holdfast_mq import Holdfast

sentry_sdk.init()  # reads SENTRY_DSN
queue = Holdfast().queue("BILLING")


@queue.task("charge")
def charge(user: str) -> None:
    sentry_sdk.set_user({"id": user})
    raise ValueError(f"the card of {user} was declined")
