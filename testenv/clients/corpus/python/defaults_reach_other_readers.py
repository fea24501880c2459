# Commands get the defaults of a model in arguments and results, and a handler still tells which fields were set.
# Output:
# {'amount': 10}
# {'amount': 20, 'currency': 'EUR'}
# {'quote': {'amount': 30, 'currency': 'EUR'}}
import json
import os
import subprocess

import pydantic

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])


class Quote(pydantic.BaseModel):
    amount: int
    currency: str = "EUR"


@queue.task("double")
def double(quote: Quote) -> Quote:
    print(quote.model_dump(exclude_unset=True), flush=True)
    return Quote(amount=2 * quote.amount)


def print_result(seq: int | None) -> None:
    result = subprocess.check_output(["holdfast", "job", "wait", queue.name, str(seq), "--result"])
    print(json.loads(result), flush=True)


with queue.worker():
    print_result(double.enqueue(Quote(amount=10)).seq)
with subprocess.Popen(["holdfast", "work", queue.name, "--", "cat"], stdout=subprocess.DEVNULL) as worker:
    print_result(double.enqueue(Quote(amount=30)).seq)
    worker.terminate()
