"""An agent streams a fake model's tokens to a caller that reconnects."""

import itertools
import logging
import time
from collections.abc import Iterator

from holdfast_mq import Holdfast, Job, JobLogHandler, Transcript

logging.basicConfig(level=logging.INFO)
logging.getLogger().addHandler(JobLogHandler())

agents = Holdfast().queue("AGENTS")
calls = itertools.count(1)


def model(question: str) -> Iterator[str]:
    """Its first answer breaks off."""
    logging.info("calling the model")
    broken = next(calls) == 1
    for token in ["Let", " me", " think"] if broken else ["You", " asked", ": ", question]:
        time.sleep(0.02)
        yield token
    if broken:
        raise ConnectionError("the model is overloaded")


@agents.workflow("agent")
def agent(job: Job, question: str) -> str:
    def ask() -> str:
        answer = ""
        for token in model(question):
            job.emit("token", token)
            answer += token
        return answer

    job.emit("status", "thinking")
    return job.step("answer", ask)


def call() -> None:
    seq = agent.enqueue("why?").seq
    transcript = Transcript()
    for event in agent.handle(seq=seq).follow(topics=["token"]):
        transcript.add(event)
        if len(transcript.lines) == 2:
            break  # The caller loses its connection.
    print(transcript.text("token"))

    handle = agent.handle(seq=seq)
    for event in handle.follow(topics=["token"], after=transcript.position):
        transcript.add(event)
    print(handle.result() if transcript.incomplete else transcript.text("token"))


if __name__ == "__main__":
    with agents.worker():
        call()
