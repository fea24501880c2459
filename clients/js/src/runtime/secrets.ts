// Masks the secrets in the text of an error. The other libraries have the same rules and the same test cases.
import { invalid } from "../errors.js";

/** It must precede any truncation, which could separate a secret from the text that identifies it. */
export type Mask = (text: string) => string;

/** The names of the query parameters that hold credentials. */
const NAMES =
  "(?:x-(?:amz-|goog-)?)?(?:(?:(?:api|app|access|auth|secret|private|subscription|license)[-_]?)?key|" +
  "(?:(?:api|access|refresh|id|o?auth|session|security|private|bearer)[-_]?)?token|" +
  "(?:(?:api|app|client|consumer)[-_]?)?secret|(?:ssl)?password|passwd|passphrase|pass|pwd|" +
  "auth|authorization|credentials?|jwt|sig|signature)";

/** The names that mean a credential also outside a URL, where "key" or "auth" could be anything. */
const ANYWHERE =
  String.raw`(?:[\w.-]{0,64}?(?:password|passwd|passphrase|secret|[_-]pwd|[_-]pass)|pwd|` +
  String.raw`(?:[\w.-]{0,64}?[_.-])?(?:(?:api|app|access|auth|secret|private|subscription|license)[-_]?key|` +
  "(?:api|access|refresh|id|o?auth|session|security|private|bearer)[-_]?token)|token|authorization)";

const VARIABLE =
  /(?:PASSWORD|PASSWD|PASSPHRASE|SECRET|TOKEN|APIKEY|CREDENTIALS?|DSN|WEBHOOK(?:_URL)?|_KEY|_PASS|_PWD|_AUTH)(?:_BASE|_?\d+)?$/i;
/** A shorter value of a variable, such as "false", is a setting. */
const MIN_VALUE = 6;

const RULES: [RegExp, replacement: string][] = [
  // A password may have an unescaped @ or /. Digits before a / are a port.
  [/(:\/\/[^\s/:?#["<>]*:)(?:[^\s/?#"<>]+|\d*[^\d\s/?#@"<>'),][^\s@"<>]{0,255})@/g, "$1***@"],
  // A parser reads the part of a password before an unescaped / as a port, and quotes it.
  [/(Invalid port: '|integer value as '|invalid port ":|Failed to parse: '[^\s:'/]*:)\d*[^\d\s'"][^\s'"]*/g, "$1***"],
  // The value ends before the punctuation of the surrounding text. The URL may be in JSON or in another URL.
  [new RegExp(String.raw`((?:[?&;]|\\u0026|%3F|%26)${NAMES}(?:=|%3D))[^\s&#"<>\\]*[^\s&#"<>\\'),.:;\]]`, "gi"), "$1***"],
  // A long user name in a URL is usually a token.
  [/(:\/\/)[\w-]{16,}((?::[^\s/@]*)?@)/g, "$1***$2"],
  // A value in quotes may have spaces. The name may be a key of JSON, or an item of a command line.
  [new RegExp(String.raw`((?:^|[^\w.-])-{0,2}${ANYWHERE}(?:=|["']?: ?|["'] ?=> ?)b?["'])[^"'\n]+`, "gi"), "$1***"],
  [new RegExp(String.raw`(["']--${ANYWHERE}["'], ?["'])[^"'\n]+`, "gi"), "$1***"],
  // An assignment, a flag, or a header whose name cannot be a word of a sentence.
  [
    new RegExp(
      String.raw`((?:^|[^\w.-])(?:-{0,2}${ANYWHERE}=|--${ANYWHERE} +|x-[\w-]{0,64}?(?:key|token|secret): ?))` +
        String.raw`-?[^\s&;"'<>\\-][^\s&;"'<>\\]*[^\s&;"'<>\\),.:\]]`,
      "gi",
    ),
    "$1***",
  ],
  [/(\b[A-Z][A-Z0-9_]{0,64}_TOKEN=)[^\s&;"'<>\\]*[^\s&;"'<>\\),.:\]]/g, "$1***"],
  [/(\bbearer +|\bauthorization: ?(?:basic|token) +)[\w.~+/=-]{5,}[\w~+/=-]/gi, "$1***"],
  // The login of curl's command line.
  [/((?:^|[\s"'])(?:-u|--user)(?:[ =]|["'], ?)["']?[^\s:"']{1,255}:)[^\s"']*[^\s"'),.\]]/g, "$1***"],
  // SQLAlchemy's errors, and then its log.
  [/(\[(?:SQL )?parameters: )[^\n]+/g, "$1***]"],
  [
    /(\[(?:generated in|cached since|no key|raw sql|caching disabled|insertmanyvalues)[^\]\n]{0,99}\] )[([{][^\n]+/g,
    "$1***",
  ],
];

/** Returns the longest first, because one may contain another. A program may set them at any time. */
function secretsOfEnvironment(): string[] {
  try {
    const names = Object.keys(process.env).filter((name) => VARIABLE.test(name));
    const values = names.map((name) => process.env[name]?.trim() ?? "");
    return values.filter(({ length }) => length >= MIN_VALUE).sort((a, b) => b.length - a.length);
  } catch {
    return []; // An edge runtime has no variables, and Deno may deny them.
  }
}

// A test runner may have made the pattern in another realm, where instanceof fails.
const isPattern = (value: unknown): value is RegExp =>
  Object.prototype.toString.call(value) === "[object RegExp]" && "".search(value as RegExp) < 0;

export function createMask(patterns: unknown): Mask {
  if (!Array.isArray(patterns) || !patterns.every(isPattern)) {
    throw invalid("secretPatterns must be a list of regular expressions that match no empty text, such as [/sk_live_\\w+/]");
  }
  const own = patterns.map((pattern) => [new RegExp(pattern, pattern.flags.replace(/[gy]/g, "") + "g"), "***"] as const);
  const rules = [...RULES, ...own];
  return (text) => {
    const withoutValues = secretsOfEnvironment().reduce((masked, value) => masked.replaceAll(value, "***"), text);
    return rules.reduce((masked, [pattern, replacement]) => masked.replace(pattern, replacement), withoutValues);
  };
}
