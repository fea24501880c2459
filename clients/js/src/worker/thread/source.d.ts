/** The program of main.ts with nats.js, which scripts/build.mjs generates. */
export const source: string;
/** The same for transport/link.ts, as a CommonJS module. */
export const linkSource: string;
