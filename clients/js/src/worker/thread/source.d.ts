/** The programs of main.ts and transport/link.ts with nats.js, which scripts/build.mjs generates. */
export const source: string;
export const linkSource: string;
