// Decides which of an error's fields may be stored. The other libraries have the same rules and the same test cases.

/** Which values may be stored: any, those that programs branch on, only those under the name of a code, or none. */
export type Trust = "application" | "dependency" | "body" | "input";

/** The paths, such as `response.data.message`, that are stored or left out despite the rules. */
export interface FieldOptions {
  keep: readonly string[];
  omit: readonly string[];
  /** Masks the secrets in a message, and in the fields that are stored. */
  mask: (text: string) => string;
}

// These match names in snake case.
const CREDENTIAL = new RegExp(
  "(authorization|cookies?|passw(or)?ds?|passphrase|passcode|secrets?|tokens?|credentials?|connection_?string|" +
    "(api|access|private|secret|signing|encryption)_?keys?|(^|_)(auth|bearer|jwt|pwd?|pass|dsn|otp|pin|cvv|cvc))" +
    "(_(value|hash|header|string|confirmation|code))?_?\\d*$",
);
const COUNT = /(tokens|pass)$/;
const INPUT = new RegExp(
  "(^|_)(request|req|config|options|params|parameters|args|argv|arguments|bindings|values?|variables|query|sql|" +
    "statement|input|headers|env|cmd|command|payload|instance)$",
);
const BODY = /(^|_)(data|body|json|content|text|output|stdout|stderr|doc|document|row|record|fields)$/;
const CODE = /(^|_)(codes?|status|type|kind|reason|errno|error|severity|category|constraint|sql_?state|retry_after)$/;

const IDENTIFIER = /^[\w$-]{1,64}$/;
/** A word such as `declined`, `ECONNRESET`, `rate_limited` or `NotFound`. Generated secrets have digits or mixed case. */
const WORD = /^([a-z]+(_[a-z]+)*|[A-Z]+(_[A-Z]+)*|([A-Z][a-z]{2,})+)?$/;
/** Under the name of a code, also `23505`, `P2002` or `auth/invalid-email`. */
const CODE_WORD = /^\w+([./-]\w+)*$/;
const MAX_WORD = 64;
const URL_PASSWORD = /:\/\/[^\s/@:]*:[^\s/@]+@/;
/** Finds the names in a URL's query, a form or JSON. */
const NAME_IN_TEXT = /(?:^|[\s?&;])([\w-]+)=|"([\w-]+)":/g;

const toSnakeCase = (name: string) =>
  name
    .replace(/([a-z\d])([A-Z])/g, "$1_$2")
    .replaceAll("-", "_")
    .toLowerCase();

const isNumber = (value: unknown) => typeof value === "number" || typeof value === "bigint";
const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

function isCredential(name: string, value: unknown): boolean {
  const isCount = isNumber(value) && COUNT.test(name);
  return CREDENTIAL.test(name) && typeof value !== "boolean" && !isCount;
}

function hasCredential(text: string): boolean {
  const names = Array.from(text.matchAll(NAME_IN_TEXT), (match) => toSnakeCase(match[1] ?? match[2]!));
  return URL_PASSWORD.test(text) || names.some((name) => CREDENTIAL.test(name));
}

function isRequest(value: unknown): boolean {
  const names = isObject(value) ? Object.keys(value).map(toSnakeCase) : [];
  return names.includes("headers") && (names.includes("url") || names.includes("method"));
}

/** Returns the trust in a field's value, given that in its owner. */
function narrow(trust: Trust, key: string, value: unknown): Trust {
  const name = toSnakeCase(key);
  if (trust === "input" || isCredential(name, value)) return "input";
  if (trust === "application" && !isRequest(value)) return trust;
  if (INPUT.test(name) || !IDENTIFIER.test(key)) return "input";
  return trust === "body" || BODY.test(name) ? "body" : "dependency";
}

function allowsScalar(trust: Trust, key: string, value: unknown): boolean {
  if (trust === "application") return typeof value !== "string" || !hasCredential(value);
  if (value === null || typeof value === "boolean") return trust !== "input";
  const isCode = trust !== "input" && CODE.test(toSnakeCase(key));
  if (typeof value !== "string") return isCode || trust === "dependency";
  if (value.length > MAX_WORD) return false;
  return isCode ? value === "" || CODE_WORD.test(value) : trust === "dependency" && WORD.test(value);
}

/** Filters the fields of one error. */
export class Redaction {
  /** The paths that the rules have left out. */
  readonly omitted = new Set<string>();
  /** The paths at which the application's error holds one of a dependency. */
  readonly foreign = new Set<string>();

  constructor(private readonly options: FieldOptions) {}

  /** Returns the part of a field's JSON value that may be stored, or `undefined`. */
  field(ownerTrust: Trust, key: string, value: unknown, path = key): unknown {
    const { keep, omit } = this.options;
    if (omit.includes(path) || omit.includes(key)) return undefined;
    if (keep.includes(path)) return typeof value === "object" ? this.#value("application", key, value, path) : value;
    const trust = narrow(ownerTrust === "application" && this.foreign.has(path) ? "dependency" : ownerTrust, key, value);
    if (trust === "input" && !keep.some((kept) => kept.startsWith(`${path}.`))) return this.#omit(path);
    return this.#value(trust, key, value, path);
  }

  #value(trust: Trust, key: string, value: unknown, path: string): unknown {
    if (Array.isArray(value)) return this.#list(trust, key, value, path);
    if (!isObject(value)) {
      if (!allowsScalar(trust, key, value)) return this.#omit(path);
      return typeof value === "string" ? this.options.mask(value) : value;
    }
    const members = Object.entries(value).map(([name, item]) => [name, this.field(trust, name, item, `${path}.${name}`)]);
    const kept = members.filter(([, item]) => item !== undefined);
    return kept.length === 0 && members.length > 0 ? undefined : Object.fromEntries(kept);
  }

  /** An item that is left out keeps its position. A dependency's bare items have no names that could tell what they are. */
  #list(trust: Trust, key: string, list: unknown[], path: string): unknown {
    const items = list.map((item) =>
      this.#value(trust === "dependency" && !isObject(item) ? "body" : trust, key, item, path),
    );
    if (items.length > 0 && items.every((item) => item === undefined)) return undefined;
    return items.map((item, i) => item ?? (isObject(list[i]) ? {} : null));
  }

  #omit(path: string): undefined {
    this.omitted.add(path);
  }
}
