import { MeshError, raceSignal } from "@plexus/core";

/** A request whose sender is not proven yet. */
export interface UnverifiedWebhook {
  /** The body, byte for byte as it was sent. */
  readonly raw: Buffer;
  readonly headers: Headers;
  /** The request URL as your server sees it. Behind a proxy, it may differ from the URL that the sender has signed. */
  readonly url: string;
  /** Aborts when the webhook's `timeout` expires. */
  readonly signal: AbortSignal;
}

/**
 * Checks the sender of a webhook. `true` admits the request, `{ id }` admits it and names its
 * event, and `false` refuses it. A gateway's sender chooses the topic by the `kind` beside the id.
 */
export type WebhookVerifier = (
  request: UnverifiedWebhook,
) =>
  | boolean
  | { readonly id: string; readonly kind?: string }
  | Promise<boolean | { readonly id: string; readonly kind?: string }>;

type Verdict =
  | { readonly outcome: "admitted"; readonly id?: string; readonly kind?: string }
  | { readonly outcome: "refused" | "late" }
  | { readonly outcome: "threw"; readonly error: unknown };

/** Runs a user's verifier. Throws `INVALID_OUTPUT` for any other result than those of {@link WebhookVerifier}. */
export async function runVerifier(
  verify: WebhookVerifier,
  request: UnverifiedWebhook,
): Promise<Verdict> {
  let result: unknown;
  try {
    result = await raceSignal(Promise.resolve(verify(request)), request.signal);
  } catch (error) {
    return request.signal.aborted ? { outcome: "late" } : { outcome: "threw", error };
  }
  if (typeof result === "boolean") return { outcome: result ? "admitted" : "refused" };
  // Further fields are refused, because `{ id, valid: false }` must not admit a request.
  const isPlain = Object.getPrototypeOf(Object(result)) === Object.prototype;
  const { id, kind, ...further } = Object(result) as Record<string, unknown>;
  if (isPlain && typeof id === "string" && id !== "" && Object.keys(further).length === 0) {
    if (kind === undefined) return { outcome: "admitted", id };
    if (typeof kind === "string") return { outcome: "admitted", id, kind };
  }
  // The result is not quoted: it may hold the expected signature.
  const problem = `verify() returns true, false or { id } with a text, and no other field than the text kind. It has returned another value, of type ${typeof result}.`;
  throw new MeshError("INVALID_OUTPUT", problem);
}
