import { hash } from "node:crypto";
import {
  MeshError,
  backoffMs,
  raceSignal,
  retryAfterMs,
  sleep,
  webhookSignature,
} from "@plexus/core";
import { Refusal, disclosed, publicError } from "../base/errors.ts";
import { shownEvent } from "../facade/shown-event.ts";
import type { Caller } from "../facade/caller.ts";
import { TopicPositions } from "../facade/topic-positions.ts";
import type { Facade } from "../facade/facade.ts";
import { revocation } from "../facade/authorizer.ts";
import { shownTask, type TaskView } from "../facade/task-view.ts";
import type { WebhookOptions } from "./options.ts";
import { LATE_MS, questionChanges } from "./question-changes.ts";
import { CreatorToken } from "./creator-token.ts";
import { ownerRightsOf } from "./owner-rights.ts";
import type { WebhookStore } from "./store.ts";
import type { Format, Webhook } from "./webhook.ts";

/** The dependencies that all delivery workers of a gateway share. */
export interface DeliveryServices {
  readonly facade: Facade;
  readonly options: WebhookOptions;
  readonly store: WebhookStore;
  readonly formats: ReadonlyMap<string, Format>;
  count(outcome: "delivered" | "failed" | "abandoned"): void;
}

const MAX_PAUSE_MS = 600_000;
/** Progress is saved after this delay. If a gateway dies, its deliveries since the last save are repeated. */
const SAVE_MS = 1_000;
/** A caller can look up how a webhook ended for this long, for at most `MAX_ENDED` webhooks. */
const ENDED_MS = 86_400_000;
const MAX_ENDED = 32;
const INBOX_MS = 1_000;
const MAX_MESSAGE = 200;

const ownFormat: Format = (task) => ({ type: `task.${task.state}`, data: shownTask(task) });

/** Delivers the notifications of one webhook. There is no queue: after a failure, the delivery worker reads the task or the topic again. */
export class DeliveryWorker {
  readonly #services: DeliveryServices;
  readonly #owner: string;
  readonly #signal: AbortSignal;
  readonly #creatorToken: CreatorToken | undefined;
  readonly #revoked = new AbortController();
  /** Fires with `#signal`, and also when the token that created the webhook is revoked. */
  readonly #delivering: AbortSignal;
  #webhook: Webhook;
  #unsaved: NodeJS.Timeout | undefined;

  constructor(services: DeliveryServices, owner: string, webhook: Webhook, signal: AbortSignal) {
    this.#services = services;
    this.#owner = owner;
    this.#webhook = webhook;
    this.#signal = signal;
    this.#creatorToken = CreatorToken.of(services.facade.mesh.tokens, webhook.identity);
    this.#delivering = AbortSignal.any([signal, this.#revoked.signal]);
  }

  /** Delivers until the webhook ends and its record is removed, or until the signal fires. Never rejects. */
  async run(): Promise<void> {
    const { serial } = this.#webhook;
    const { store, facade } = this.#services;
    if (this.#creatorToken) void this.#watchSession();
    try {
      while (this.#webhook.state === "active") {
        await this.#follow().catch((error: unknown) => this.#failed(error));
      }
      await this.#save();
      await sleep(Math.max(0, this.#webhook.endedAt! + ENDED_MS - Date.now()), this.#signal);
      await store.update(this.#owner, (all) => all.filter((one) => one.serial !== serial));
    } catch (err) {
      if (!this.#signal.aborted) facade.mesh.log.warn({ err }, "an ended webhook was not removed");
    }
    await this.#save();
  }

  /** Polls for a revoked token, so that a webhook with nothing to deliver ends too. Never rejects. */
  async #watchSession(): Promise<void> {
    const { recheck } = this.#services.facade.settings.limits;
    while (this.#webhook.state === "active" && !this.#delivering.aborted) {
      await this.#checkSession().catch(() => undefined); // each delivery checks again, and fails on an error
      await sleep(recheck, this.#delivering).catch(() => undefined);
    }
  }

  async #checkSession(): Promise<void> {
    if (await this.#creatorToken?.isRevoked()) this.#revoked.abort(revocation());
  }

  async #follow(): Promise<void> {
    const { task, topic, notBefore = 0 } = this.#webhook;
    while (Date.now() < notBefore) await sleep(notBefore - Date.now(), this.#delivering);
    if (task !== undefined) return this.#followTask(task);
    return topic === undefined ? this.#deliverInboxChanges() : this.#followTopic(topic);
  }

  async #deliverInboxChanges(): Promise<void> {
    const [began, { after, since = began }] = [Date.now(), this.#webhook];
    if (this.#webhook.since === undefined) this.#note({ since });
    for await (const { id, told, message } of questionChanges(
      this.#caller().inbox,
      this.#webhook,
    )) {
      if (message) await this.#post(message.what, message.body);
      const { [id]: _, ...others } = this.#webhook.told ?? {};
      this.#note({
        told: told ? { ...others, [id]: told } : others,
        after: this.#webhook.after + 1,
      });
    }
    // The time moves only with a change, so that a quiet inbox costs no write.
    if (this.#webhook.after > after) this.#note({ since: Math.max(since, began - LATE_MS) });
    if (this.#webhook.failure) this.#note({ failure: undefined });
    await sleep(INBOX_MS, this.#delivering);
  }

  async #followTask(id: string): Promise<void> {
    for await (const task of this.#caller().tasks.watch(id, { signal: this.#delivering })) {
      if (task.endedAt !== undefined) {
        await this.#post(`end ${task.endedAt}`, this.#bodyOf(task));
        return this.#note({ state: "delivered", endedAt: Date.now() });
      }
      const asked =
        task.state === "input_required" ? digest(task.questions ?? task.note) : undefined;
      if (asked === this.#webhook.asked) continue;
      const after = this.#webhook.after + (asked ? 1 : 0);
      if (asked) await this.#post(`${after} ${asked}`, this.#bodyOf(task));
      this.#note({ asked, after });
    }
  }

  async #followTopic(topic: string): Promise<void> {
    const { where = {}, after } = this.#webhook;
    const { promise: broken, resolve: stop } = Promise.withResolvers<unknown>();
    let stopped = false;
    const { mesh } = this.#services.facade;
    const contract = this.#caller().topics.contract(topic, where);
    const positions = await TopicPositions.of(mesh, contract);
    // Use a separate subscription, because the shared one of event streams never waits for a slow reader.
    await using _ = await mesh.subscribe(
      contract,
      async (value, { sequence, storedAt }) => {
        if (stopped) return;
        const position = positions.positionOf(sequence);
        try {
          await this.#post(`${position} ${storedAt}`, {
            type: "event",
            topic,
            position,
            data: shownEvent(contract, value),
          });
          this.#note({ after: position });
        } catch (error) {
          stopped = true;
          stop(error);
        }
      },
      { where, from: { sequence: positions.resumeAt(after) + 1 } },
    );
    throw await raceSignal(broken, this.#delivering);
  }

  #caller(): Caller {
    const { facade } = this.#services;
    return facade.callerFor(ownerRightsOf(this.#webhook, facade.settings));
  }

  #bodyOf(task: TaskView): unknown {
    const { format } = this.#webhook;
    const make = format === undefined ? ownFormat : this.#services.formats.get(format);
    if (make) return make(task, this.#webhook);
    throw new MeshError("INVALID_INPUT", `The gateway that delivers does not speak ${format}.`);
  }

  /** Posts one notification, signed as Standard Webhooks describes. `what` identifies it, and is the same in every retry. */
  async #post(what: string, value: unknown): Promise<void> {
    const { url, headers, secret, task, topic, id: name, failure } = this.#webhook;
    await this.#checkSession();
    this.#delivering.throwIfAborted();
    const caller = this.#caller(); // look the caller up again, because its key may have expired
    if (topic !== undefined) caller.topics.contract(topic, this.#webhook.where);
    const id = `msg_${digest([this.#owner, name, task, topic, what])}`;
    const time = String(Math.floor(Date.now() / 1_000));
    const body = JSON.stringify(value);
    const sent = this.#services.facade.outgoing.request(url, {
      method: "POST",
      headers: {
        "content-type": "application/json",
        "user-agent": "plexus-gateway",
        ...headers,
        "webhook-id": id,
        "webhook-timestamp": time,
        "webhook-signature": webhookSignature(secret, { id, time }, body),
      },
      body,
      signal: this.#delivering,
      maxBytes: 1,
    });
    // These errors describe the owner's own receiver.
    const answer = await sent.catch((error) => Promise.reject(disclosed(error)));
    const { status } = answer;
    if (status < 200 || status > 299) {
      const { date = "", "retry-after": wish = "" } = answer.headers;
      const waitMs = retryAfterMs({ date, "retry-after": wish }, Date.now());
      if (waitMs) this.#note({ notBefore: Date.now() + waitMs });
      throw new Refusal(status, "AGENT_FAILED", `The receiver has answered with ${status}.`);
    }
    this.#services.count("delivered");
    if (failure) this.#note({ failure: undefined });
  }

  async #failed(thrown: unknown): Promise<void> {
    this.#signal.throwIfAborted();
    await this.#checkSession().catch(() => undefined);
    const { aborted: isRevoked, reason } = this.#revoked.signal;
    const err: unknown = isRevoked ? reason : thrown;
    const { options, facade } = this.#services;
    const attempts = (this.#webhook.failure?.attempts ?? 0) + 1;
    this.#note({ failure: { attempts, message: publicError(err).message.slice(0, MAX_MESSAGE) } });
    const last =
      isRevoked || attempts >= options.attempts || (err instanceof Refusal && err.status === 410);
    this.#services.count(last ? "abandoned" : "failed");
    facade.mesh.log[last || attempts === 1 ? "warn" : "debug"](
      { err, owner: this.#owner, attempts },
      last ? "a webhook is given up" : "a webhook will be tried again",
    );
    if (last) return this.#note({ state: "failed", endedAt: Date.now() });
    const pauseMs = backoffMs({ firstMs: options.pause, maxMs: MAX_PAUSE_MS }, attempts);
    await sleep(pauseMs * (0.8 + 0.4 * Math.random()), this.#delivering).catch(() =>
      this.#signal.throwIfAborted(),
    );
  }

  #note(change: Partial<Webhook>): void {
    this.#webhook = { ...this.#webhook, ...change };
    this.#unsaved ??= setTimeout(() => void this.#save(), SAVE_MS).unref();
  }

  async #save(): Promise<void> {
    if (this.#unsaved === undefined) return;
    clearTimeout(this.#unsaved);
    this.#unsaved = undefined;
    try {
      await this.#services.store.update(this.#owner, (all) => withProgress(all, this.#webhook));
    } catch (err) {
      this.#services.facade.mesh.log.debug({ err }, "the progress of a webhook was not stored");
      if (!this.#signal.aborted) this.#note({});
    }
  }
}

/** Merges a delivery worker's progress into the stored list, unless the webhook was deleted, replaced or advanced by another gateway. */
function withProgress(all: readonly Webhook[], webhook: Webhook): readonly Webhook[] {
  const at = all.findIndex(
    ({ serial, state, after }) =>
      serial === webhook.serial && state === "active" && after <= webhook.after,
  );
  if (at < 0) return all;
  const next = all.with(at, webhook);
  const ended = next
    .filter(({ state }) => state !== "active")
    .toSorted((a, b) => b.endedAt! - a.endedAt!)
    .slice(0, MAX_ENDED);
  return [...next.filter(({ state }) => state === "active"), ...ended];
}

function digest(value: unknown): string {
  return hash("sha256", JSON.stringify([value])).slice(0, 32);
}
