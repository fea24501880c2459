import { holdfast } from "./holdfast";

export const greetings = holdfast.queue("GREETINGS");
export const greet = greetings.task("greet", (name: string) => `Hello, ${name}`);
