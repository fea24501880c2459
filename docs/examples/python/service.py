from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI
from holdfast_mq import Holdfast

queue = Holdfast().queue("INVITES")


@queue.task("send")
async def send(to: str) -> str:
    return f"sent invitation to {to}"


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with queue.worker(concurrency=8):
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/invite")
async def invite(to: str) -> str:
    job = await send.aenqueue(to)
    return await job.aresult(timeout=60)
