# A caller follows a step that fails once, and keeps the values of the second try and the log lines of both.
# Output:
# second try
# ['try 1', 'try 2'] False
import os

from holdfast_mq import Holdfast, Job, RetryAfter, Transcript

queue = Holdfast().queue(os.environ["QUEUE"])
tries: list[int] = []


@queue.workflow("answer")
def answer(job: Job) -> None:
    def ask() -> None:
        tries.append(1)
        job.log(f"try {len(tries)}")
        job.emit("token", "first" if len(tries) == 1 else "second")
        if len(tries) == 1:
            raise RetryAfter(0)
        job.emit("token", " try")

    job.step("ask", ask)


with queue.worker():
    transcript = Transcript()
    for event in answer.enqueue().follow(timeout=30):
        transcript.add(event)
    print(transcript.text("token"))
    print(transcript.values("log"), transcript.incomplete)
