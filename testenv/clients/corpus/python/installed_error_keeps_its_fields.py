# A workflow reads the fields of a PermanentError whose class is in the company's own installed package.
# Output:
# {'advice': 'Use another card'}
import importlib
import os
import sys
from pathlib import Path

from holdfast_mq import Holdfast, Job, StepFailedError

Path("site-packages").mkdir()
Path("site-packages/billing.py").write_text("""
from holdfast_mq import PermanentError

class BillingError(Exception):
    def __init__(self, advice):
        self.advice = advice

class Declined(BillingError, PermanentError):
    pass

def charge():
    raise Declined("Use another card")
""")
sys.path.append(os.path.abspath("site-packages"))
queue = Holdfast().queue(os.environ["QUEUE"])


@queue.workflow("order")
def order(job: Job) -> None:
    try:
        job.step("charge", importlib.import_module("billing").charge)
    except StepFailedError as error:
        print(error.fields)


with queue.worker():
    order.enqueue().result(timeout=45)
