import { hash } from "node:crypto";
import {
  MeshError,
  didYouMean,
  isDeeper,
  quote,
  settledWithin,
  toMs,
  toTimerMs,
  tooDeep,
  type Duration,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { nameOf } from "../client/conversation.ts";
import { readRaw } from "../raw-body.ts";
import { parseBody } from "./body.ts";
import { deliver, isTransientError, type Mapped } from "./message.ts";
import { runVerifier, type WebhookVerifier } from "./own-verifier.ts";
import { Verifier } from "./signatures.ts";
import { SLACK_ANSWER_MS, challengeIn, isCertificateCheck } from "./slack.ts";

/** A webhook delivery whose signature has been verified. */
export interface WebhookDelivery {
  /** The same for all deliveries of one event: `webhook-id`, the id of Stripe's or Slack's event, the id that `verify` returns, or else the SHA-256 of the body. */
  readonly id: string;
  /** The parsed JSON, or the fields of a form. */
  readonly body: unknown;
  /** The request headers. The signature does not cover them. */
  readonly headers: Headers;
}

/** Options of {@link onWebhook}: how requests are verified, and how they become messages. */
export interface OnWebhookOptions {
  /** How the sender signs: by Standard Webhooks, or as GitHub, Stripe or Slack do. Required unless you give `verify`. */
  readonly signature?: "standard" | "github" | "stripe" | "slack";
  /**
   * The signing secret, required with `signature`. Pass a list during a rotation. An undefined or empty secret throws `INVALID_CONTRACT`.
   */
  readonly secret?: string | undefined | readonly (string | undefined)[];
  /** Your own check, in place of `signature`, `secret` and `tolerance`. If it throws, hangs or returns another value, the request is refused. */
  readonly verify?: WebhookVerifier;
  /** Maps a delivery to a message, or returns undefined to ignore the delivery. Also called for duplicate deliveries. */
  readonly message: (delivery: WebhookDelivery) => Mapped;
  /** How far the signed time may be from now. GitHub signs none. Default 5 min. */
  readonly tolerance?: Duration;
  /** Maximum body size in bytes. Default 1 MiB. */
  readonly maxBytes?: number;
  /** How long `verify` may take, and how long the mesh may take to store the message, before the sender gets 503. Default 8 s. */
  readonly timeout?: Duration;
}

const OPTIONS = Object.keys({
  signature: true,
  secret: true,
  verify: true,
  message: true,
  tolerance: true,
  maxBytes: true,
  timeout: true,
} satisfies Record<keyof OnWebhookOptions, true>);

/**
 * Returns a fetch handler that turns signed webhooks into messages to an assistant. An event starts one turn, however often and at
 * whichever process it arrives. The answer is 202 (200 for Slack) once the message is stored, 401 for a wrong signature, and 503 while the mesh
 * cannot take the message.
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 * import { onWebhook } from "plexus/assistant";
 *
 * export const POST = onWebhook(await connect(), "billing", {
 *   signature: "stripe",
 *   secret: process.env.STRIPE_WEBHOOK_SECRET,
 *   message: ({ body }) => ({ text: `Stripe reports: ${JSON.stringify(body)}` }),
 * });
 * ```
 */
export function onWebhook(
  mesh: Mesh,
  assistant: Assistant | string,
  options: OnWebhookOptions,
): (request: Request) => Promise<Response> {
  checkOptions(options);
  const { signature, secret, verify, tolerance = "5m" } = options;
  const { maxBytes = 2 ** 20, timeout = "8s" } = options;
  const verifier = verify ? undefined : new Verifier(signature!, secret, toMs(tolerance));
  const isSlack = signature === "slack";
  const timeoutMs = Math.ceil(toTimerMs(timeout));
  const name = nameOf(assistant);

  /** Builds the success response. Slack requires 200 for commands and interactions, and shows the response body to the user. */
  const taken = (status: number, text: string) =>
    isSlack ? answer(200, "") : answer(status, text);

  /** Resolves with the refusal, or with the event's id if the user's verifier has named one. */
  async function authenticate(request: Request, raw: Buffer): Promise<Response | { id?: string }> {
    const { headers, url } = request;
    if (verifier) {
      const objection = verifier.objection(headers, raw);
      if (objection === undefined) return {};
      return isSlack && isCertificateCheck(raw) ? answer(200, "") : answer(401, objection);
    }
    const signal = AbortSignal.timeout(timeoutMs);
    const verdict = await runVerifier(verify!, { raw, headers, url, signal });
    if (verdict.outcome === "admitted") return verdict;
    const whose = `the verifier of a webhook for assistant ${name}`;
    if (verdict.outcome === "late") {
      mesh.log.warn({ assistant: name }, `${whose} has not answered within ${timeoutMs} ms`);
      return tryLater();
    }
    if (verdict.outcome === "threw")
      mesh.log.warn({ err: verdict.error, assistant: name }, `${whose} has thrown`);
    return answer(401, "The request could not be verified.");
  }

  async function receive(request: Request): Promise<Response> {
    const { method, headers } = request;
    if (method !== "POST") return answer(405, "A webhook is a POST.", { allow: "POST" });
    if (request.bodyUsed) {
      const problem = "Something has read the request's body. Its signature needs the raw bytes.";
      throw new MeshError("INVALID_INPUT", problem);
    }
    const raw = await readRaw(request, maxBytes).catch(() => null);
    if (raw === null) return answer(400, "The body has not arrived whole.");
    if (raw === undefined) return answer(413, `The body has more than ${maxBytes} bytes.`);
    const proven = await authenticate(request, raw);
    if (proven instanceof Response) return proven;
    const body = await parseBody(raw, headers).catch(() => undefined);
    if (body === undefined)
      return answer(400, "The body is neither JSON nor a form. Send it in UTF-8.");
    if (isDeeper(body)) return answer(400, tooDeep("The body").message);
    const challenge = isSlack ? challengeIn(body) : undefined;
    if (challenge !== undefined) return answer(200, challenge);
    const id = proven.id ?? verifier?.idOf(headers, raw, body) ?? hash("sha256", raw);
    const message = await options.message({ id, body, headers });
    if (message === undefined) return taken(200, "Ignored.");
    const signal = AbortSignal.timeout(timeoutMs);
    try {
      await deliver(mesh, name, { source: signature ?? "verify", id }, message, signal);
      return taken(202, "Accepted.");
    } catch (error) {
      if (!signal.aborted && !isTransientError(error)) throw error;
      const about = { err: error, assistant: name, event: id };
      mesh.log.warn(about, `assistant ${name} cannot take a webhook now`);
      return tryLater();
    }
  }

  const handle = (request: Request): Promise<Response> =>
    receive(request).catch((error: unknown) => {
      mesh.log.error({ err: error, assistant: name }, `a webhook for assistant ${name} has failed`);
      return answer(500, "The webhook has failed. The receiver's log says why.");
    });
  if (!isSlack) return handle;

  // The delivery continues after the 503, so that a slow `message` still stores its event. Slack's retry is then deduplicated.
  return async (request) => {
    let response: Response | undefined;
    await settledWithin(
      handle(request).then((made) => (response = made)),
      SLACK_ANSWER_MS,
    );
    if (response) return response;
    mesh.log.warn({ assistant: name }, `a webhook for assistant ${name} is too slow for Slack`);
    return tryLater();
  };
}

function tryLater(): Response {
  return answer(503, "Try again later.", { "retry-after": "5" });
}

function answer(status: number, text: string, headers: Record<string, string> = {}): Response {
  return new Response(text, { status, headers });
}

function checkOptions(options: OnWebhookOptions): void {
  for (const option of Object.keys(options ?? {})) {
    assert(OPTIONS.includes(option), `there is no option ${option}.${didYouMean(option, OPTIONS)}`);
  }
  assert(typeof options?.message === "function", "message is a function that returns { text }.");
  const { verify, maxBytes = 1 } = options;
  if (verify !== undefined) {
    assert(
      typeof verify === "function",
      "verify is a function that returns true, false or { id }.",
    );
    for (const unused of ["signature", "secret", "tolerance"] as const)
      assert(options[unused] === undefined, `verify takes the place of ${unused}. Give only one.`);
  }
  assert(
    Number.isInteger(maxBytes) && maxBytes >= 1,
    `maxBytes is a whole number from 1, not ${quote(maxBytes)}.`,
  );
}

function assert(condition: boolean, text: string): void {
  if (!condition) throw new MeshError("INVALID_CONTRACT", `onWebhook(): ${text}`);
}
