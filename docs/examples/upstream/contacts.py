"""Updates contacts in a CRM that replies 429. Run it with `holdfast-mq contacts --concurrency 50`."""

import os

import httpx
from holdfast_mq import Holdfast, RetryAfter

queue = Holdfast().queue("CRM")
crm = httpx.Client(base_url=os.environ["CRM_URL"])


@queue.task("sync")
def sync(contact: str) -> None:
    response = crm.post("/contacts", json={"name": contact})
    if response.status_code == 429:
        delay = response.headers.get("Retry-After")
        raise RetryAfter(delay, "the CRM is busy", hold="tenant")
    response.raise_for_status()
