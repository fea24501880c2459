// Arguments may hold a Blob that the handler never reads.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: values
// Output:
// {"name":"a.png","preview":{}}
import { Holdfast } from "@holdfast-mq/client";

const upload = new Holdfast().queue(process.env.QUEUE).task("upload");
const job = await upload.enqueue({ name: "a.png", preview: new Blob(["png"]) });
console.log(JSON.stringify((await job.info()).args));
