from dataclasses import dataclass

from holdfast_mq import Handle, Holdfast, Job

queue = Holdfast().queue("MAIL")


@dataclass
class Email:
    to: str
    subject: str


@queue.task("send", max_attempts=5, backoff="2s")
def send(email: Email) -> str:
    return f"sent {email.subject} to {email.to}"


@queue.task("report")
def report(job: Job) -> int:
    return len(job.results(send))


@queue.task("digest", cron="0 8 * * *", time_zone="Europe/Berlin")
def digest() -> None:
    newsletter(["ada@example.com", "bob@example.com"])


def sign_up(to: str) -> Handle[str]:
    send.using(delay="3d", unique=to).enqueue(Email(to, "tips"))
    return send.using(priority="high").enqueue(Email(to, "welcome"))


def newsletter(readers: list[str]) -> Handle[int]:
    return queue.fan_out([send.call(Email(to, "news")) for to in readers], then=report.call())


if __name__ == "__main__":
    print(sign_up("ada@example.com").result(timeout=30))
    print(newsletter(["ada@example.com", "bob@example.com"]).result(timeout=30))
