type Span = `${number}${"ms" | "s" | "m" | "h" | "d"}`;
type LongSpan = `${number}${"sec" | "second" | "min" | "minute" | "hour" | "day"}${"" | "s"}`;

/** Milliseconds, or a text such as `"90s"`, `"5min"`, `"2 hours"` or `"1d12h"`. */
export type Duration = number | Span | `${Span}${Span}` | LongSpan | `${LongSpan} ${string}`;
