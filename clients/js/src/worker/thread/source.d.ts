/** The program of main.ts with nats.js, which scripts/build.mjs generates. */
export const source: string;
