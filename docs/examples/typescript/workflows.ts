import { Holdfast, PermanentError, StepFailedError } from "@holdfast-mq/client";

// These functions stand for other services.
const bookFlight = async (id: string) => `flight ${id}`;
const cancelFlight = async (flight: string) => console.log(`cancelled ${flight}`);
const notify = async (text: string) => console.log(text);
const pay = async (amount: number) => console.log(`paid ${amount}`);
const charge = async (idempotencyKey: string) => console.log(`charged ${idempotencyKey}`);

async function bookHotel(city: string) {
  if (city === "Atlantis") throw new PermanentError("no such city");
  if (city === "Venice") throw new Error("the booking service is busy");
  return `hotel in ${city}`;
}

async function* askModel(history: string[]) {
  yield* ["you ", "said ", history.at(-1)];
}

export const holdfast = new Holdfast();
export const flows = holdfast.queue("FLOWS");

type Trip = { id: string; city: string };

const undoTrip = flows.task("undo-trip", async (_: Trip, job) => {
  const steps = job.failure?.steps ?? {};
  if ("flight" in steps && !("cancel-flight" in steps)) await cancelFlight(steps.flight as string);
});

export const trip = flows.workflow("trip", { onFailure: undoTrip }, async ({ id, city }: Trip, job) => {
  const flight = await job.step("flight", () => bookFlight(id));
  try {
    const hotel = await job.step("hotel", () => bookHotel(city), { attempts: 3, backoff: "10s" });
    return `${flight}, ${hotel}`;
  } catch (error) {
    if (!(error instanceof StepFailedError)) throw error;
    await job.step("cancel-flight", () => cancelFlight(flight));
    return `no hotel in ${city}`;
  }
});

export const expense = flows.workflow("expense", async ({ amount }: { amount: number }, job) => {
  const signals = ["approve", "reject"];
  await job.step("ask", () => notify(`please approve ${amount}`));
  let decision = await job.waitForAny<string>("decision", { signals, timeout: "1d" });
  if (!decision) {
    await job.step("remind", () => notify(`${amount} still needs your approval`));
    decision = await job.waitForAny<string>("last-call", { signals, timeout: "2d" });
  }
  if (!decision) return "expired";
  if (decision.name === "reject") return `rejected by ${decision.value}`;
  await job.step("pay", () => pay(amount));
  return `approved by ${decision.value}`;
});

type Subscription = { customer: string; month: number };

export const subscription = flows.workflow("subscription", async ({ customer, month }: Subscription, job) => {
  await job.step("charge", () => charge(`${customer}-${month}`));
  if ((await job.waitFor("cancel", "30d")) !== undefined) return month;
  return job.restart({ customer, month: month + 1 });
});

export const agent = flows.workflow("agent", async (_: void, job) => {
  const history: string[] = [];
  for (let turn = 0; ; turn++) {
    const question = await job.receive<string>(`question-${turn}`, "chat", "1h");
    if (question === undefined || question === "bye") return history;
    const answer = await job.step(`answer-${turn}`, async () => {
      let text = "";
      for await (const word of askModel([...history, question])) {
        text += word;
        job.progress(text.slice(-150).replace(/\s/g, " ")); // one line of up to 512 bytes
      }
      return text;
    });
    history.push(question, answer);
  }
});

async function main() {
  const worker = flows.work();

  console.log(await (await trip.enqueue({ id: "T1", city: "Lisbon" })).result());
  console.log(await (await trip.enqueue({ id: "T2", city: "Atlantis" })).result());

  await expense.enqueue({ amount: 120 }, { id: "expense-7" });
  const request = expense.job({ id: "expense-7" }); // usually in another process
  await request.signal("approve", "Ada");
  console.log(await request.result());

  const plan = await subscription.enqueue({ customer: "ada", month: 1 });
  await plan.signal("cancel");
  console.log(await plan.result());

  const chat = await agent.enqueue();
  await chat.send("chat", "hello", { id: "m1" });
  await chat.send("chat", "bye");
  console.log(await chat.result());
  console.log((await chat.info()).progress); // a page would poll this during the chat

  await holdfast.close();
  await worker;
}

// The tests only import this file.
if (/workflows\.[jt]s$/.test(process.argv[1] ?? "")) await main();
