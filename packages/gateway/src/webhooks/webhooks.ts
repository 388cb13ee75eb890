import { randomBytes, randomUUID } from "node:crypto";
import { MeshError, isMeshError, quote, sleep } from "@plexus/core";
import { frontOf, type Election } from "@plexus/mesh";
import { Refusal } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import type { Edge } from "../server/edge.ts";
import { dispatch } from "./dispatch.ts";
import { BUCKET, type WebhookOptions } from "./options.ts";
import { WebhookStore } from "./store.ts";
import type { Format, Webhook, WebhookRequest } from "./webhook.ts";

const MAX_BYTES = 16_384;
const MAX_BYTES_OF_CALLER = 524_288;
/** Maximum webhooks for one task, and for all topics and the inbox together. Each topic webhook reads ahead. */
const MAX_ALIKE = 16;
const OWN_HEADER =
  /^(host|connection|keep-alive|upgrade|expect|te|trailer|transfer-encoding|content-(length|encoding)|(proxy|webhook)-.*)$/i;

const mounted = new WeakMap<Edge, Webhooks>();

export function mountWebhooks(edge: Edge, options: WebhookOptions): void {
  mounted.set(edge, new Webhooks(edge, options));
}

/** The gateway's webhooks, or undefined if they are switched off. */
export function webhooksOf(edge: Edge): Webhooks | undefined {
  return mounted.get(edge);
}

/** The webhooks of all callers. Any gateway stores them, and an elected one delivers, at least once. */
export class Webhooks {
  readonly #edge: Edge;
  readonly #options: WebhookOptions;
  readonly #formats = new Map<string, Format>();
  #store: WebhookStore | undefined;
  #election: Election | undefined;

  constructor(edge: Edge, options: WebhookOptions) {
    this.#edge = edge;
    this.#options = options;
    edge.onClose(() => this.#election?.resign());
    void this.#awaitFirst();
  }

  format(name: string, format: Format): void {
    this.#formats.set(name, format);
  }

  /** Validates a request as far as possible before its task exists. Throws `INVALID_INPUT`. */
  check(request: WebhookRequest): void {
    this.#edge.outgoing.check(request.url);
    for (const [name, value] of Object.entries(request.headers ?? {})) {
      if (!/^[\w-]+$/.test(name) || OWN_HEADER.test(name))
        throw invalid(`A webhook cannot have the header ${quote(name)}.`);
      if (!/^[ -~]*$/.test(value))
        throw invalid(`The header ${quote(name)} of a webhook may hold only printable ASCII.`);
    }
    if (bytesOf(request) > MAX_BYTES)
      throw invalid(`A webhook with its headers may have ${MAX_BYTES} bytes.`);
  }

  /** Creates or replaces a webhook, and resolves once it is stored. A task that already asks or has ended is reported at once. */
  async set(caller: Caller, request: WebhookRequest): Promise<Webhook> {
    this.check(request);
    const { id = randomUUID(), task, topic, url } = request;
    const newest = await newestOf(caller, request);
    let webhook!: Webhook;
    await (
      await this.#open()
    ).update(caller.owner, (all) => {
      const earlier = all.find((one) => one.id === id && one.task === task);
      if (earlier && !isOf(earlier, caller, task)) throw invalid(`The id ${quote(id)} is taken.`);
      webhook = {
        ...request,
        id,
        secret: request.secret ?? earlier?.secret ?? `whsec_${randomBytes(32).toString("base64")}`,
        after: request.after ?? (earlier && earlier.topic === topic ? earlier.after : newest),
        told: request.questions && earlier?.told,
        since: request.questions && (earlier?.since ?? Date.now()),
        serial: randomUUID(),
        identity: caller.identity,
        state: "active",
      };
      return this.#bounded([...all.filter((one) => one !== earlier), webhook], task);
    });
    this.#audit(caller, "webhook.set", `${task ?? topic ?? "questions"} ${new URL(url).origin}`);
    return webhook;
  }

  /** Lists a caller's webhooks for a task, or without `task` its webhooks for topics and the inbox. */
  async list(caller: Caller, task?: string): Promise<Webhook[]> {
    await admit(caller, task);
    const all = (await (await this.#existing())?.read(caller.owner)) ?? [];
    return all.filter((one) => isOf(one, caller, task));
  }

  /** Deletes a webhook. Resolves with false if there is no such webhook. */
  async delete(caller: Caller, id: string, task?: string): Promise<boolean> {
    await admit(caller, task);
    let found: Webhook | undefined;
    await (
      await this.#existing()
    )?.update(caller.owner, (all) => {
      found = all.find((one) => one.id === id && isOf(one, caller, task));
      return found ? all.filter((one) => one !== found) : all;
    });
    if (found) this.#audit(caller, "webhook.delete", task ?? found.topic ?? "questions");
    return found !== undefined;
  }

  /** Audits an action without applying the rate limit, which has already counted this request. */
  #audit({ identity }: Caller, action: string, target: string): void {
    this.#edge.callerFor({ ...identity, rate: undefined }).admit(action, target);
  }

  #bounded(all: Webhook[], task: string | undefined): Webhook[] {
    const { perCaller } = this.#options;
    const active = all.filter(({ state }) => state === "active");
    if (active.length > perCaller) throw tooMany(`${perCaller} active webhooks`);
    if (active.filter((one) => one.task === task).length > MAX_ALIKE)
      throw tooMany(`${MAX_ALIKE} webhooks for ${task ? "one task" : "topics and the inbox"}`);
    const fitting = [all, active].find((some) => bytesOf(some) <= MAX_BYTES_OF_CALLER);
    if (fitting) return fitting;
    throw tooMany(`${MAX_BYTES_OF_CALLER} bytes of webhooks`);
  }

  /** Polls until any gateway stores a webhook, so that a mesh without webhooks gets no bucket and no election. */
  async #awaitFirst(): Promise<void> {
    const { closing, mesh } = this.#edge;
    while (!this.#store && !closing.aborted) {
      try {
        await sleep(this.#options.takeover / 4, closing);
        await this.#existing();
      } catch (err) {
        if (!isMeshError(err, "UNAUTHORIZED")) continue;
        return mesh.log.warn(
          { err },
          "this gateway delivers no webhooks: make its role with gatewayRole(), or set webhooks: false",
        );
      }
    }
  }

  async #existing(): Promise<WebhookStore | undefined> {
    const exists =
      this.#store ?? (await frontOf(this.#edge.mesh).hasBucket(this.#options.name, BUCKET));
    return exists ? this.#open() : undefined;
  }

  async #open(): Promise<WebhookStore> {
    const [facade, options] = [this.#edge, this.#options];
    const opened = this.#store ?? (await WebhookStore.open(facade, options.name));
    const store = (this.#store ??= opened);
    if (this.#election || facade.closing.aborted) return store;
    const attempts = facade.mesh.meter.counter(
      "plexus_gateway_webhooks_total",
      "Attempts to deliver to a webhook",
      ["outcome"],
    );
    const count = (outcome: string) => void attempts.with({ outcome }).value++;
    this.#election = facade.mesh.elect(options.name, {
      ttl: options.takeover,
      onElected: ({ signal }) =>
        dispatch({ facade, options, store, formats: this.#formats, count }, signal),
    });
    return store;
  }
}

/** Counts a request, and rejects unless the task is the caller's. */
async function admit(caller: Caller, task: string | undefined): Promise<void> {
  if (task === undefined) caller.hold()();
  else await caller.tasks.get(task);
}

/** Whether a caller may see a webhook. A token with few scopes must not see the webhooks of the same person's other tokens. */
function isOf({ task, topic }: Webhook, caller: Caller, wanted: string | undefined): boolean {
  if (task !== undefined || wanted !== undefined) return task === wanted;
  if (topic === undefined) return !caller.identity.scopes || caller.inbox.may("read");
  return !caller.identity.scopes || caller.topics.list().some(({ name }) => name === topic);
}

/** The position at which a new webhook begins. Rejects unless the caller may read the webhook's source. */
async function newestOf(
  caller: Caller,
  { task, topic = "", where, questions }: WebhookRequest,
): Promise<number> {
  if (questions) caller.inbox.demand("read");
  if (task !== undefined || questions) return admit(caller, task).then(() => 0);
  if (caller.topics.contract(topic, where).durable)
    return (await caller.topics.last(topic, where))?.position ?? 0;
  throw invalid(
    `Topic ${topic} is not durable, so its events cannot be sent again. Follow GET /topics/${topic}/events instead.`,
  );
}

const bytesOf = (value: unknown) => Buffer.byteLength(JSON.stringify(value));
const invalid = (text: string) => new MeshError("INVALID_INPUT", text);
const tooMany = (what: string) =>
  new Refusal(
    429,
    "RATE_LIMITED",
    `You may have ${what}. Delete one, or wait until a task has ended.`,
  );
