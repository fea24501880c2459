"""Receives the webhooks of Stripe, GitHub and Slack. `python hooks.py` prints the links, and `holdfast-mq hooks` works."""

import hmac
import json
import os
import time
from dataclasses import dataclass

import stripe
from holdfast_mq import Holdfast, Job, LinkSigner, PermanentError
from slack_sdk.signature import Clock, SignatureVerifier

queue = Holdfast().queue("HOOKS")


def make_signer() -> LinkSigner:
    return LinkSigner(os.environ.get("GATEWAY_URL", "http://127.0.0.1:8222"), os.environ["HOLDFAST_LINK_SECRET"])


@queue.task("event", timeout="1m", reuse_id=True)
def on_event(job: Job, kind: str, body: str) -> None:
    print(f"handled {job.id} {kind}", flush=True)  # do the work here


@queue.task("stripe", timeout="1m")
def on_stripe(job: Job, body: str, received_at: int) -> None:
    waited = max(int(time.time()) - received_at, 0)
    signature = job.headers.get("Stripe-Signature", "")
    try:
        event = stripe.Webhook.construct_event(body, signature, os.environ["STRIPE_SECRET"], tolerance=300 + waited)
    except stripe.SignatureVerificationError:
        raise PermanentError("the signature is invalid or was too old") from None
    on_event.using(id=f"stripe:{event.id}", tenant=job.tenant).enqueue(event.type, body)


def stripe_link() -> str:
    headers = ["Stripe-Signature"]
    return make_signer().sign_task(on_stripe, "365d", headers=headers, body_field="body", time_field="received_at")


@queue.task("github", timeout="1m")
def on_github(job: Job, body: str) -> None:
    expected = "sha256=" + hmac.digest(os.environ["GITHUB_SECRET"].encode(), body.encode(), "sha256").hex()
    if not hmac.compare_digest(expected.encode(), job.headers.get("X-Hub-Signature-256", "").encode()):
        raise PermanentError("the signature is invalid")
    delivery = job.headers["X-GitHub-Delivery"]
    on_event.using(id=f"github:{delivery}", tenant=job.tenant).enqueue(job.headers["X-GitHub-Event"], body)


def github_link() -> str:
    headers = ["X-Hub-Signature-256", "X-GitHub-Delivery", "X-GitHub-Event"]
    return make_signer().sign_task(on_github, "365d", headers=headers, body_field="body")


@dataclass
class StoppedClock(Clock):
    seconds: int

    def now(self) -> float:
        return self.seconds


@queue.task("slack", timeout="1m")
def on_slack(job: Job, body: str, received_at: int) -> None:
    verifier = SignatureVerifier(os.environ["SLACK_SECRET"], StoppedClock(received_at))
    if not verifier.is_valid_request(body, job.headers):
        raise PermanentError("the signature is invalid or was too old")
    callback = json.loads(body)
    if "event" not in callback:  # a notice such as app_rate_limited, which has no ID
        notice_id = f"slack-notice:{job.headers['X-Slack-Signature']}"
        on_event.using(id=notice_id, tenant=job.tenant).enqueue(callback["type"], body)
        return
    on_event.using(id=f"slack:{callback['event_id']}", tenant=job.tenant).enqueue(callback["event"]["type"], body)


def slack_link() -> str:
    return make_signer().sign_task(
        on_slack,
        "365d",
        headers=["X-Slack-Signature", "X-Slack-Request-Timestamp"],
        body_field="body",
        time_field="received_at",
        echo_field="challenge",
    )


if __name__ == "__main__":
    print(stripe_link(), github_link(), slack_link(), sep="\n")
