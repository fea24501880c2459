export async function register() {
  if (process.env.NEXT_RUNTIME === "nodejs") {
    const { greetings } = await import("./lib/tasks");
    void greetings.work();
  }
}
