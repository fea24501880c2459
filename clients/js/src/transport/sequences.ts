const MAX_RANGES = 10_000;

/** The sequence numbers that the library has lately given to the application, which are therefore known not to be IDs. */
export class Sequences {
  readonly #ranges: { first: number; last: number }[] = [];

  add(seq: number): number {
    const range = this.#ranges.at(-1);
    if (range && seq >= range.first && seq <= range.last + 1) range.last = Math.max(range.last, seq);
    else if (this.#ranges.push({ first: seq, last: seq }) > 2 * MAX_RANGES) this.#ranges.splice(0, MAX_RANGES);
    return seq;
  }

  has(seq: number): boolean {
    return this.#ranges.some(({ first, last }) => seq >= first && seq <= last);
  }
}
