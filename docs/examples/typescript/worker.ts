import { mail, send } from "./mail.js";

await send.schedule("digest", "0 8 * * *", { to: "team@example.com", subject: "digest" });
await mail.work({ concurrency: 8 });
