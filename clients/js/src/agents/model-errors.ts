// Decides whether and when a failed call of a model is tried again.
import { messageOf, PermanentError, RetryError } from "../errors.js";

const MAX_RETRY_AFTER = 3_600_000;
/** The statuses from 400 to 499 with which another try may succeed. */
const TRANSIENT = [408, 409, 429];
/** The errors of a request that the provider cannot even build. */
const INVALID = ["AI_InvalidPromptError", "AI_InvalidArgumentError", "AI_UnsupportedFunctionalityError"];
/** The statuses for which the codes and types of errors stand, if those come in a reply with the status 200. */
const STATUSES = new Map([
  ["invalid_request_error", 400],
  ["context_length_exceeded", 400],
  ["invalid_prompt", 400],
  ["authentication_error", 401],
  ["invalid_api_key", 401],
  ["permission_error", 403],
  ["not_found_error", 404],
  ["model_not_found", 404],
  ["rate_limit_error", 429],
  ["rate_limit_exceeded", 429],
  ["insufficient_quota", 429],
  ["api_error", 500],
  ["server_error", 500],
  ["server_is_overloaded", 503],
  ["overloaded_error", 529],
]);

/** An error of the SDK, or the JSON of a provider's error. */
interface ApiError {
  name?: string;
  statusCode?: unknown;
  code?: unknown;
  type?: unknown;
  responseHeaders?: Record<string, string>;
  responseBody?: string;
  cause?: ApiError;
  error?: ApiError;
  response?: { error?: ApiError };
}

/** Returns the error in the event of a stream, which some providers wrap. */
export function unwrap(event: unknown): unknown {
  const { error, response } = (event ?? {}) as ApiError;
  return event instanceof Error ? event : (response?.error ?? error ?? event);
}

/** Returns the status of a failed request, or the one for which its error stands. */
export function statusOf(error: unknown): number | undefined {
  const { statusCode, code, type, responseBody } = (error ?? {}) as ApiError;
  for (const field of [statusCode, code, type].map(String)) {
    const status = /^[45]\d\d$/.test(field) ? Number(field) : STATUSES.get(field);
    if (status) return status;
  }
  try {
    return responseBody ? statusOf(unwrap(JSON.parse(responseBody))) : undefined;
  } catch {
    return undefined; // The body is not JSON.
  }
}

export function isRejection(error: unknown): boolean {
  const status = statusOf(error) ?? 500;
  return status < 500 && !TRANSIENT.includes(status);
}

/** Returns the error that gives a failed try its outcome. */
export function classify(error: unknown): unknown {
  const { name = "", responseHeaders, cause } = (error ?? {}) as ApiError;
  const withStatus = (failure: Error) => Object.assign(failure, { statusCode: statusOf(error) });
  if (isRejection(error) || INVALID.includes(name))
    return withStatus(new PermanentError(messageOf(error), { cause: error }));
  // The error of a gateway has that of the request as its cause.
  const after = Math.min(retryAfter(responseHeaders ?? cause?.responseHeaders ?? {}), MAX_RETRY_AFTER);
  if (after > 0) return withStatus(new RetryError(messageOf(error), { after, cause: error }));
  return error instanceof Error ? error : withStatus(new Error(messageOf(error)));
}

/** Returns milliseconds, or NaN. */
function retryAfter({ "retry-after-ms": millis, "retry-after": after = "" }: Record<string, string>): number {
  return Number(millis) || Number(after) * 1000 || Date.parse(after) - Date.now();
}
