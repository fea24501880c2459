"""Crawls for many customers, with three calls per site. Run `python crawler.py URL...`, and `holdfast-mq crawler`."""

import sys
from urllib.parse import urlsplit

import httpx
from holdfast_mq import Holdfast, Job, RetryAfter

queue = Holdfast().queue("CRAWLS")


@queue.task("fetch")
def fetch(url: str) -> int:
    response = httpx.get(url)
    if response.status_code == 429:
        raise RetryAfter(response.headers.get("Retry-After"), "busy", hold="limit")
    return len(response.raise_for_status().content)


@queue.workflow("crawl")
def crawl(job: Job, urls: list[str]) -> int:
    pages = [fetch.using(labels={"site": urlsplit(url).netloc}).call(url) for url in urls]
    return sum(job.map("pages", pages))


def configure() -> None:
    queue.limit("sites").configure(tasks=[fetch], by="site", max_running=3)
    queue.configure(tenant_max_running=2)
    queue.tenant("acme").configure(max_running=20)


def start(customer: str, order: str, urls: list[str]) -> None:
    crawl.using(tenant=customer, labels={"order": order}).enqueue(urls)


def stop(customer: str, order: str) -> None:
    for job in queue.jobs(tenant=customer, labels={"order": order}):
        print(job.task, job.state, job.labels)
    queue.cancel(tenant=customer, labels={"order": order})


if __name__ == "__main__":
    configure()
    start("acme", "17", sys.argv[1:])
    start("trial", "17", sys.argv[1:])
    start("trial", "18", sys.argv[1:])
    stop("trial", "18")
