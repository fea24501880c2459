// Reads the unset fields of a Pydantic model, which Python stores in the whitespace of JSON. clients/libraries.md has the format.
import { toText } from "./wire.js";

const MARK = "\t \t \t\t";
const RUN = new RegExp(`${MARK}([ \t]*)(}?)`, "g");
const MIN_TEXT_BITS = 32;
const MAX_REVEALED = 64 << 20;

const toNumber = (bits: string) => parseInt(bits.replaceAll(" ", "0").replaceAll("\t", "1"), 2);

/** Returns JSON with those fields as members. Any other text stays as it is. */
export function withDefaults(json: string): string {
  if (!json.includes(MARK)) return json;
  const texts: string[] = [];
  let added = 0;
  const revealed = json.replace(RUN, (run, bits: string, brace: string) => {
    if (!bits || !brace) return run;
    const isText = bits.length >= MIN_TEXT_BITS;
    if (isText) texts.push(toText(Uint8Array.from(bits.match(/.{8}/g)!, toNumber)));
    const text = isText ? texts.at(-1) : texts[toNumber(bits)];
    added += text?.length ?? Infinity;
    return added > MAX_REVEALED ? run : `${text}}`;
  });
  return added > MAX_REVEALED ? json : revealed;
}
