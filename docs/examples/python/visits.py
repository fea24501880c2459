import asyncio
import os

from holdfast_mq import Holdfast

queue = Holdfast().queue("VISITS")
collector: asyncio.StreamWriter


@queue.on_start
async def connect() -> None:
    global collector
    _, collector = await asyncio.open_connection("localhost", os.environ["COLLECTOR_PORT"])


@queue.on_stop
async def disconnect() -> None:
    collector.close()
    await collector.wait_closed()


@queue.task("count")
async def count(page: str) -> None:
    collector.write(f"visit {page}\n".encode())
    await collector.drain()
