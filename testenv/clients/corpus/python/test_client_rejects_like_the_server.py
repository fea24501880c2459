# The test client rejects a schedule that the server would reject.
# Output:
# rejected
from holdfast_mq import Holdfast, HoldfastError
from holdfast_mq.testing import TestClient

queue = Holdfast().queue("MAIL")


@queue.task("digest")
def digest() -> None: ...


with TestClient():
    try:
        queue.schedule("daily", "0 25 * * *", digest.call())
    except HoldfastError:
        print("rejected")
