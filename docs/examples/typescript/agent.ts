// An agent streams a fake model's tokens to a caller that reconnects.
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast, Transcript } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const agents = holdfast.queue("AGENTS");
let calls = 0;

/** Its first answer breaks off. */
async function* model(question: string): AsyncGenerator<string> {
  const broken = ++calls === 1;
  for (const token of broken ? ["Let", " me", " think"] : ["You", " asked", ": ", question]) {
    await sleep(20);
    yield token;
  }
  if (broken) throw new Error("the model is overloaded");
}

const agent = agents.workflow("agent", async ({ question }: { question: string }, job) => {
  job.emit("status", "thinking");
  return job.step("answer", async () => {
    job.log("calling the model");
    let answer = "";
    for await (const token of model(question)) {
      job.emit("token", token);
      answer += token;
    }
    return answer;
  });
});

agents.worker();

const { seq } = await agent.enqueue({ question: "why?" });
const transcript = new Transcript();
for await (const event of agent.job({ seq }).follow({ topics: ["token"] })) {
  transcript.add(event);
  if (transcript.lines.length === 2) break; // The caller loses its connection.
}
console.log(transcript.text("token"));

const handle = agent.job({ seq });
for await (const event of handle.follow({ topics: ["token"], after: transcript.position })) transcript.add(event);
console.log(transcript.incomplete ? await handle.result() : transcript.text("token"));

await holdfast.close();
