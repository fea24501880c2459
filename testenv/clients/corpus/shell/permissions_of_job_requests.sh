# `JOB.*` allows a pause and a search. `JOB.LIST` alone allows no search.
# Server: authorization { users: [{user: admin, password: p},
# Server:   {user: all, password: p, permissions: {publish: ["$JS.API.JOB.*.MAIL"]}},
# Server:   {user: lister, password: p, permissions: {publish: ["$JS.API.JOB.LIST.MAIL"]}}] }
# Output:
# all CONFIGURE allowed
# all SEARCH allowed
# lister LIST allowed
# lister SEARCH denied
holdfast queue add MAIL --server "${NATS_URL/\/\////admin:p@}" >&2
python - <<'PYTHON'
import asyncio, os, nats

async def main():
    for user, verb, body in [("all", "CONFIGURE", b'{"paused":true}'), ("all", "SEARCH", b"{}"),
                             ("lister", "LIST", b'{"view":"ended","state":"dead"}'), ("lister", "SEARCH", b"{}")]:
        outcomes = asyncio.Queue()
        async def denied(_):
            await outcomes.put("denied")
        async def replied(message):
            await outcomes.put(message.data if b'"error"' in message.data else "allowed")
        nc = await nats.connect(os.environ["NATS_URL"], user=user, password="p", error_cb=denied)
        await nc.subscribe("_INBOX.1", cb=replied)
        await nc.publish(f"$JS.API.JOB.{verb}.MAIL", body, "_INBOX.1")
        print(user, verb, await outcomes.get())
        await nc.close()

asyncio.run(main())
PYTHON
