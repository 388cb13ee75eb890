import { hash } from "node:crypto";
import {
  SLACK_ANSWER_MS,
  Verifier,
  challengeIn,
  isCertificateCheck,
  parseBody,
  runVerifier,
  type WebhookVerifier,
} from "@plexus/assistant";
import {
  MeshError,
  isCloudEventType,
  isDeeper,
  parseLongJson,
  settledWithin,
  tooDeep,
  type Topic,
} from "@plexus/core";
import { frontOf } from "@plexus/mesh";
import { Refusal } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import type { PostedEvent } from "../facade/topics.ts";
import { postedEvent } from "../http/posted-event.ts";
import type { Edge, Exchange, Receiver } from "../server/edge.ts";
import { bodyOf, sendJson } from "../server/exchange.ts";
import { DeliveryLog } from "./delivery-log.ts";
import { asInvalid } from "./invalid-event.ts";
import { kindOf, topicFor } from "./kinds.ts";
import { senderRights, withLongDedupe, type SenderOptions } from "./options.ts";

const TOLERANCE_MS = 300_000; // how far a signed time may be from now, as in the senders' libraries
const ANSWER_MS = 8_000; // GitHub waits 10 s

/** An authenticated request. */
interface Delivery {
  readonly caller: Caller;
  readonly kind: string;
  readonly event: PostedEvent;
}

/**
 * Publishes the deliveries of one sender. An event and its id are stored in one write, and the
 * broker drops a repeat. So gateways share no record, and a crash leaves nothing half done.
 */
export class SenderEndpoint implements Receiver {
  readonly #edge: Edge;
  readonly #name: string;
  readonly #options: SenderOptions;
  readonly #verifier: Verifier | undefined;
  readonly #log: DeliveryLog;

  constructor(edge: Edge, name: string, options: SenderOptions) {
    this.#edge = edge;
    this.#name = name;
    this.#options = options;
    this.#log = new DeliveryLog(edge.mesh, name);
    const { signature, secret } = options;
    try {
      this.#verifier = signature && new Verifier(signature, secret, TOLERANCE_MS);
    } catch (error) {
      throw new MeshError("INVALID_INPUT", `gateway.senders.${name}: ${(error as Error).message}`);
    }
  }

  get isSigned(): boolean {
    return this.#options.caller === undefined;
  }

  unread(error: unknown): void {
    this.#log.notAccepted("unread", error);
  }

  async receive(c: Exchange): Promise<Response> {
    try {
      const delivery = await this.#authenticate(c);
      if (delivery instanceof Response) return delivery;
      const topic = topicFor(this.#options.events, delivery.kind);
      if (topic) await this.#store(topic, delivery);
      else this.#log.ignored(delivery.kind, Object.keys(this.#options.events));
      // Slack requires 200 for a command, and shows the response's body to the user.
      if (this.#options.signature === "slack") return c.text("");
      // Some other senders take only 200 for success.
      const status = topic && !this.#options.verify ? 202 : 200;
      return sendJson(c, status, { stored: topic !== undefined, kind: delivery.kind });
    } catch (err) {
      const isRefused = err instanceof Refusal && err.code === "UNAUTHORIZED";
      this.#log.notAccepted(isRefused ? "refused" : "failed", err);
      throw err;
    }
  }

  #authenticate(c: Exchange): Promise<Delivery | Response> {
    const { verify } = this.#options;
    if (verify) return this.#verified(c, verify);
    return this.#verifier ? this.#signed(c, this.#verifier) : this.#keyed(c);
  }

  /** Verifies and reads a request. Resolves with the answer if Slack only tests the URL. */
  async #signed(c: Exchange, verifier: Verifier): Promise<Delivery | Response> {
    const { signature } = this.#options;
    const { headers } = c.req.raw;
    const raw = bodyOf(c);
    const objection = verifier.objection(headers, raw);
    if (objection !== undefined) {
      if (signature === "slack" && isCertificateCheck(raw)) return c.text("");
      throw new Refusal(401, "UNAUTHORIZED", objection);
    }
    const body = await readBody(raw, headers);
    const challenge = signature === "slack" ? challengeIn(body) : undefined;
    if (challenge !== undefined) return c.text(challenge);
    const key = verifier.idOf(headers, raw, body);
    // Two events of GitHub can have equal bodies, as when a team removes a member for the second
    // time. Only this unsigned header tells them apart, and a redelivery keeps it.
    const shownId = (signature === "github" && headers.get("x-github-delivery")) || undefined;
    const delivery = this.#delivery(
      c,
      body,
      key + (shownId ?? ""),
      kindOf(signature!, body, headers),
    );
    return { ...delivery, event: { ...delivery.event, shownId } };
  }

  /** Reads a request that the user's own function admits. */
  async #verified(c: Exchange, verify: WebhookVerifier): Promise<Delivery> {
    const { headers, url } = c.req.raw;
    const raw = bodyOf(c);
    const signal = AbortSignal.timeout(ANSWER_MS);
    const verdict = await runVerifier(verify, { raw, headers, url, signal });
    if (verdict.outcome === "late")
      throw new Refusal(503, "TIMEOUT", "The request was not verified in time. Deliver it again.");
    if (verdict.outcome !== "admitted") {
      const refusal = new Refusal(401, "UNAUTHORIZED", "The request could not be verified.");
      if (verdict.outcome === "threw") refusal.cause = verdict.error; // only the log shows it
      throw refusal;
    }
    const body = await readBody(raw, headers);
    const { id = hash("sha256", raw), kind = kindOf("standard", body, headers) } = verdict;
    return this.#delivery(c, body, id, kind);
  }

  #delivery(c: Exchange, body: unknown, key: string, kind: string): Delivery {
    const cloudEvent = isCloudEventType(c.req.header("content-type")) ? body : undefined;
    const principal = `sender:${this.#name}`;
    return {
      caller: this.#edge.callerFor({ principal, ...senderRights(this.#options) }),
      kind,
      event: { json: body, cloudEvent, key },
    };
  }

  async #keyed(c: Exchange): Promise<Delivery> {
    const caller = await this.#edge.caller(c);
    if (caller.identity.principal !== `key:${this.#options.caller}`)
      throw new Refusal(403, "UNAUTHORIZED", `This is not the key of sender ${this.#name}.`);
    const event = postedEvent(c);
    const body = event.cloudEvent ?? event.json;
    const kind = c.req.header("ce-type") ?? kindOf("standard", body, c.req.raw.headers);
    return { caller, kind, event };
  }

  async #store(topic: Topic, delivery: Delivery): Promise<void> {
    delivery.caller.topics.assertOwn(topic, delivery.event);
    const { keepInvalid = true } = this.#options;
    const invalid = keepInvalid ? asInvalid(topic, delivery.event) : undefined;
    await this.#inTime(this.#publish(invalid?.topic ?? topic, delivery, invalid?.value));
    if (invalid) this.#log.invalid(delivery.kind, topic.name, invalid.reason);
    else this.#log.accepted();
  }

  async #publish(topic: Topic, { caller, event }: Delivery, value: unknown): Promise<void> {
    // The broker may have lost the stream, which a listener then creates with the default `dedupe`.
    await frontOf(this.#edge.mesh).applyDedupe(withLongDedupe(topic));
    await caller.topics.publishOn(topic, event, value);
  }

  /** Rejects before the sender gives up. The write continues, because GitHub does not retry. */
  async #inTime(write: Promise<void>): Promise<void> {
    const limitMs = this.#options.signature === "slack" ? SLACK_ANSWER_MS : ANSWER_MS;
    if (await settledWithin(write, limitMs)) return write;
    throw new Refusal(503, "TIMEOUT", "The event is not stored yet. Deliver it again.");
  }
}

async function readBody(raw: Buffer, headers: Headers): Promise<unknown> {
  const body = await parseBody(raw, headers, parseLongJson).catch(() => {
    throw new MeshError("INVALID_INPUT", "The body is neither JSON nor a form. Send it in UTF-8.");
  });
  if (isDeeper(body)) throw new Refusal(400, "INVALID_INPUT", tooDeep("The body").message);
  return body;
}
