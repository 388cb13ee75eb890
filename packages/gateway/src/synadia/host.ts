import { randomUUID } from "node:crypto";
import { MeshError, decodeText, raceSignal, settledWithin } from "@plexus/core";
import type { PlainLink } from "@plexus/mesh";
import { z } from "zod";
import { bodyLimits } from "../base/settings.ts";
import { logged, publicError, statusOf } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import type { Edge } from "../server/edge.ts";
import type { SynadiaOptions } from "./options.ts";
import {
  EMPTY,
  ERROR_CODE,
  ERROR_TEXT,
  SERVICE,
  VERSION,
  decode,
  encode,
  isOrdinary,
} from "./wire.ts";

const AGENT = "plexus";
const STATUSES = new Set([400, 403, 404, 409, 429]);
const Envelope = z.object({
  prompt: z.string().min(1),
  attachments: z.array(z.unknown()).max(0).nullish(),
});

/** Offers one capability as an agent of Synadia's protocol, until the gateway closes. */
export class PromptHost {
  readonly #edge: Edge;
  readonly #link: PlainLink;
  readonly #caller: Caller;
  readonly #target: [agent: string, capability: string];
  readonly #maxKb: number;
  readonly #running = new Map<AbortController, Promise<void>>();

  constructor(edge: Edge, link: PlainLink, { rate, budget }: SynadiaOptions, target: string) {
    const rights = { agents: [target], topics: [], states: [], rate, budget };
    this.#edge = edge;
    this.#link = link;
    this.#caller = edge.callerFor({ principal: "synadia", ...rights });
    this.#target = target.split(".") as [string, string];
    this.#maxKb = Math.ceil(
      Math.min(link.maxPayload, bodyLimits(edge.settings.limits).ordinary) / 1_024,
    );
  }

  register(owner: string, name: string, heartbeatMs: number): void {
    const link = this.#link;
    const { mesh, settings } = this.#edge;
    const id = randomUUID();
    const subject = (verb: string): string => `agents.${verb}.${AGENT}.${owner}.${name}`;
    const beat = (): Buffer =>
      encode({
        agent: AGENT,
        owner,
        instance_id: id,
        ts: new Date(),
        interval_s: heartbeatMs / 1_000,
      });
    const serve = (on: string, act: (reply: string, data: Uint8Array) => void, queue?: string) =>
      link.subscribe(on, (data, _, reply) => void (isOrdinary(reply) && act(reply, data)), {
        ...(queue && { queue }),
        onRefused: () => mesh.log.error({ subject: on }, "synadia.broker refuses a subscription"),
      });
    const limits = { max_payload: `${this.#maxKb}KB`, attachments_ok: "false" };
    const endpoints = [
      { name: "prompt", subject: subject("prompt"), queue_group: SERVICE, metadata: limits },
      { name: "status", subject: subject("status"), queue_group: SERVICE },
    ];
    const discovery = { PING: {}, INFO: { description: this.#target.join("."), endpoints } };
    const subscriptions = [
      serve(subject("prompt"), (reply, data) => this.#begin(reply, data), SERVICE),
      serve(subject("status"), (reply) => link.publish(reply, beat()), SERVICE),
      ...Object.entries(discovery).flatMap(([verb, more]) => {
        const type = `io.nats.micro.v1.${verb.toLowerCase()}_response`;
        const metadata = { agent: AGENT, owner, protocol_version: VERSION };
        const about = encode({ type, name: SERVICE, id, version: "0.10.0", metadata, ...more });
        return ["", `.${SERVICE}`, `.${SERVICE}.${id}`].map((tail) =>
          serve(`$SRV.${verb}${tail}`, (reply) => link.publish(reply, about)),
        );
      }),
    ];
    link.publish(subject("hb"), beat());
    const timer = setInterval(() => link.publish(subject("hb"), beat()), heartbeatMs);
    this.#edge.onClose(async () => {
      clearInterval(timer);
      const drained = Promise.allSettled(subscriptions.map((one) => one.drain()));
      const answered = () => Promise.all(this.#running.values());
      await settledWithin(drained.then(answered), settings.limits.drain);
      for (const one of this.#running.keys()) one.abort(this.#edge.closing.reason);
      await answered();
    });
  }

  #begin(reply: string, data: Uint8Array): void {
    const stop = new AbortController();
    const running = this.#answer(reply, data, stop.signal)
      .catch((error: unknown) => {
        const { code, message } = publicError(logged(error, this.#edge.mesh.log));
        const status = STATUSES.has(statusOf(error)) ? statusOf(error) : 500;
        const headers = { [ERROR_CODE]: String(status), [ERROR_TEXT]: code };
        this.#link.publish(
          reply,
          encode({ error: code.toLowerCase(), message }),
          undefined,
          headers,
        );
      })
      .then(() => void this.#link.publish(reply, EMPTY))
      .catch((err: unknown) => this.#edge.mesh.log.warn({ err }, "a prompt got no answer"))
      .finally(() => this.#running.delete(stop));
    this.#running.set(stop, running);
  }

  async #answer(reply: string, data: Uint8Array, signal: AbortSignal): Promise<void> {
    const prompt = this.#read(data);
    this.#link.publish(reply, encode({ type: "status", data: "ack" }));
    const { input: schema, streaming } = await this.#caller.capability(...this.#target);
    const input = inputOf(schema, prompt);
    if (!streaming)
      return this.#sendReply(
        reply,
        await this.#caller.call(...this.#target, input, { signal }),
        signal,
      );
    const stream = await this.#caller.stream(...this.#target, input, { signal });
    let silent = true;
    for await (const chunk of stream) {
      silent = false;
      await this.#sendReply(reply, chunk, signal);
    }
    const result = await stream.result;
    if (silent) await this.#sendReply(reply, result, signal);
  }

  #read(data: Uint8Array): string {
    const text = decodeText(data, "The prompt");
    const read = Envelope.safeParse(/^[\t\n\r ]*\{/.test(text) ? decode(data) : { prompt: text });
    if (read.success && data.length <= this.#maxKb * 1_024) return read.data.prompt;
    const wanted = `Send a text or { "prompt": "…" } of at most ${this.#maxKb} KB, without attachments.`;
    throw new MeshError("INVALID_INPUT", wanted);
  }

  async #sendReply(reply: string, value: unknown, signal: AbortSignal): Promise<void> {
    const text = typeof value === "string" ? value : JSON.stringify(value);
    // A character is at most six bytes of JSON.
    const pieces = new RegExp(`.{1,${Math.floor(this.#link.maxPayload / 8)}}`, "gsu");
    for (const [data] of text.matchAll(pieces)) {
      this.#link.publish(reply, encode({ type: "response", data }));
      await raceSignal(this.#link.flush(), signal); // backpressure: the agent goes no faster than the broker
    }
  }
}

/** The prompt itself, or an object with it in the one field that the capability needs. */
function inputOf(schema: unknown, prompt: string): unknown {
  const { type, required = [] } = schema as { type?: string; required?: string[] };
  return type === "object" ? { [required.length === 1 ? required[0]! : "prompt"]: prompt } : prompt;
}
