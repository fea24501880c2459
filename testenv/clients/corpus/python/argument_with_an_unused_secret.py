# An argument may have a secret that its handler never reads.
# Since: 0.4.0
# Broken: 0.5.0
# Compat: values
# Output:
# welcome, ada
import os

import pydantic

from holdfast_mq import Holdfast

queue = Holdfast().queue(os.environ["QUEUE"])


class Signup(pydantic.BaseModel):
    name: str
    password: pydantic.SecretStr


@queue.task("welcome")
def welcome(signup: Signup) -> str:
    return f"welcome, {signup.name}"


with queue.worker():
    print(welcome.enqueue(Signup(name="ada", password=pydantic.SecretStr("s3cret"))).result(timeout=60))
