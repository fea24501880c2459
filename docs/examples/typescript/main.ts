import { newsletter, signUp } from "./mail.js";

console.log(await (await signUp("ada@example.com")).result());
console.log(await (await newsletter(["ada@example.com", "bob@example.com"])).result());
