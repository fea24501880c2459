# A script reruns a dead workflow and its dead child, and waits for the jobs in the output. Later it repeats the child.
# Output:
# ['done', 'done']
# 3 runs
import json
import os
import subprocess

from holdfast_mq import Holdfast, Job, PermanentError

queue = Holdfast().queue(os.environ["QUEUE"])
runs: list[int] = []


@queue.task("child")
def child(job: Job) -> None:
    runs.append(job.seq)
    if len(runs) == 1:
        raise PermanentError("a bug")


@queue.workflow("order")
def order(job: Job) -> None:
    job.map("children", [child.call()])


def command(verb: str, *arguments: object) -> str:
    words = ["holdfast", "job", verb, queue.name, *map(str, arguments), "--json"]
    return subprocess.run(words, stdout=subprocess.PIPE, text=True, timeout=20, check=False).stdout


def rerun(*sequences: object) -> list[int]:
    return [job["seq"] for job in json.loads(command("rerun", *sequences))]


with queue.worker():
    parent = order.enqueue().seq
    command("wait", parent)
again = rerun(parent, runs[0])
with queue.worker():
    print([json.loads(command("wait", seq))["state"] for seq in again])
    command("wait", *rerun(runs[1]))
print(len(runs), "runs")
