from fastapi import FastAPI

from mail import Email, send

app = FastAPI()


@app.post("/invite")
async def invite(to: str) -> str:
    job = await send.aenqueue(Email(to, "invitation"))
    return await job.aresult(timeout=30)
