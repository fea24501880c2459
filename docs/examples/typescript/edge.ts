import { Holdfast } from "@holdfast-mq/client";
import { wsconnect } from "@nats-io/nats-core";

export default {
  async fetch(request: Request, env: { NATS_URL: string; NATS_TOKEN?: string }): Promise<Response> {
    const connection = await wsconnect({ servers: env.NATS_URL, token: env.NATS_TOKEN });
    try {
      const send = new Holdfast({ connection }).queue("MAIL").task<{ to: string; subject: string }>("send");
      const job = await send.enqueue({ to: await request.text(), subject: "welcome" });
      return Response.json({ seq: job.seq }, { status: 202 });
    } finally {
      await connection.close();
    }
  },
};
