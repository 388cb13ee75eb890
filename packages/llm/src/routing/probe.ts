import { echoes } from "../base/echo.ts";
import { Failure } from "../base/failure.ts";
import type { ModelRequest } from "../base/model.ts";
import { OVERLOADED, waitInMessage } from "../providers/families/answer-texts.ts";
import { canProbe } from "../resilience/origin.ts";

const TEXT = "Say OK.";
const MAX_TOKENS = 16; // the lowest limit that OpenAI's Responses API accepts

/** Whether a failure would lock, pause or count against a deployment, although the request's content may have caused it. */
export function isUnproven(failure: Failure, request: ModelRequest): boolean {
  const { otherwise, busy, message } = failure;
  if (otherwise !== undefined) return true;
  return busy && waitInMessage(message) !== undefined && echoes(message, request);
}

/**
 * Whether a failure looks like an outage but may have been caused by the request's content. That includes a 503 that mentions neither a
 * wait nor an overload: proxies send one when a request has crashed the server behind them.
 */
export function mayBeProvoked(failure: Failure): boolean {
  const { status, retryAfterMs, message, busy, rule, general } = failure;
  const bare = status === 503 && retryAfterMs === undefined && !OVERLOADED.test(message);
  return !general && rule.breaker === "failure" && (!busy || bare);
}

/**
 * Finds out whose fault a failure is, by sending a probe: a tiny request without any of the caller's content. If the deployment fails
 * the probe too, the result is the probe's failure, which any caller may read. Otherwise the failure was the request's.
 */
export async function probed(
  failure: Failure,
  request: ModelRequest,
  send: (probe: ModelRequest) => Promise<unknown>,
): Promise<Failure> {
  if (!canProbe(request))
    return echoes(failure.message, request) ? failure.blamingRequest() : failure;
  try {
    await send(probeFor(request));
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (error.kind === "aborted" || error.kind === "deadline") return error;
    if (error.rule.locks || error.busy || error.rule.breaker === "failure") return error.forAll();
  }
  return failure.blamingRequest();
}

function probeFor({ embed, relay }: ModelRequest): ModelRequest {
  const messages = [{ role: "user", text: TEXT }] as const;
  if (embed) return { messages, embed };
  if (relay === undefined) return { messages, maxTokens: MAX_TOKENS };
  const { headers } = relay.options as { headers?: unknown };
  const prompt = [{ role: "user", content: [{ type: "text", text: TEXT }] }];
  return { messages, maxTokens: MAX_TOKENS, relay: { ...relay, options: { prompt, headers } } };
}
