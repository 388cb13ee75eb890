import {
  ASSISTANT_PREFIX,
  GRAPH_PREFIX,
  KINDS,
  MeshError,
  Workspaces,
  currentWork,
  escapeKey,
  fingerprint,
  isMeshError,
  keyBucket,
  outgoingTrace,
  overloaded,
  partitionOf,
  toMs,
  ulidToTraceparent,
  validate,
  watchId,
  typeWithUnknownFields,
  isSecret,
  type EnvelopeFields,
  type Command,
  type Duration,
  type Entity,
  type Work,
  type Cipher,
  type FollowUp,
  type Once,
} from "@plexus/core";
import { z } from "zod";
import { nowMs, nowUs } from "../../base/clock.ts";
import { afterStallCheck, cipherOf, sendOnce } from "../../runtime/send-once.ts";
import { noteThread } from "../../runtime/sends/used-threads.ts";
import { outsideSchema } from "../../base/schema-issues.ts";
import { EntityCall } from "./command-call.ts";
import type { CommandOptions, EntityRoute } from "./command-route.ts";
import {
  commandPayload,
  validateCommandId,
  encodeInput,
  encryptSent,
  type SentCommand,
} from "../../data/partitions/command.ts";
import { validateKey } from "../../base/key.ts";
import { pastOf, type EntityHistory } from "./history.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import { newId } from "../../runtime/runtime.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import { isConfidential } from "../../runtime/trust.ts";
import { assertSameIsolation } from "../../runtime/isolation.ts";

/** Options of one durable command. */
export interface SendOptions {
  /** The command's idempotency key: a command sent again with the same id is not executed again. Default: a new id. */
  readonly id?: string;
  /** Accepts the outcome recorded for `id` even if its input was different. By default, `result` then rejects with `CONFLICT`. */
  readonly anyInput?: boolean;
  /** How long to wait for the broker to store the command. Default 30 s, since a cluster may need over 10 s to elect a new leader. */
  readonly timeout?: Duration;
}

/** A durable command that the broker has stored. */
export interface SentCommandHandle<Output> {
  readonly id: string;
  /** Waits for the command's output, for 30 s by default. Rejects with the command's error if the command failed. */
  result(options?: { timeout?: Duration; signal?: AbortSignal }): Promise<Output>;
}

/** A command on a client. Call it to wait for the outcome, or use `send` to store it, so that it runs even if the sender dies. */
export interface CommandCall<C extends Command> {
  (input: z.input<C["input"]>, options?: CommandOptions): Promise<z.output<C["output"]>>;
  send(
    input: z.input<C["input"]>,
    options?: SendOptions,
  ): Promise<SentCommandHandle<z.output<C["output"]>>>;
}

/** The client of one entity key, with its commands and history methods. A command hides a history method of the same name. */
export type EntityClient<E extends Entity> = {
  readonly [K in keyof E["commands"]]: CommandCall<E["commands"][K]>;
} & Omit<EntityHistory<E>, keyof E["commands"]>;

/** A command to execute. Without `input`, it is a query for the command's outcome. */
interface Called extends Omit<SentCommand, "id" | "after"> {
  readonly name: string;
  readonly key: string;
}

/** A durable command, with the fields of its envelope that its sender chooses. */
interface Stored extends Pick<EnvelopeFields, "lineage" | "contentType"> {
  readonly name: string;
  readonly command: SentCommand;
}

const UNPARSED = z.unknown();
const CURE = "Give the command an id: { id: `${context.id}:name:${item.id}` }.";
const SEND_TIMEOUT_MS = 30_000;
const MAX_SENDING = 65_536; // the most durable commands that may be waiting to be stored

/** The options of a follow-up. Inputs are compared only under an id that the handler has given, and not with its own earlier input. */
function withId(options: CommandOptions | undefined, id: string, changed: boolean): CommandOptions {
  return { ...options, id, ...((options?.id === undefined || changed) && { anyInput: true }) };
}

/** The clients of graphs, assistants and workspaces poll, so their commands are no follow-ups. */
function makesOwnIds(entity: Entity): boolean {
  if (entity === Workspaces) return true;
  return entity.name.startsWith(GRAPH_PREFIX) || entity.name.startsWith(ASSISTANT_PREFIX);
}

/** Sends the commands of one entity from this process. */
export class EntityCaller {
  readonly #services: EntityServices;
  readonly #entity: Entity;
  readonly #routes = new Map<string, EntityRoute>();
  /** Sequence of the last durable command that this process sent to each partition. */
  readonly #sent = new Map<number, number>();
  /** The pending write of each key's last durable command. The key's next command waits for it, to keep the order. */
  readonly #storing = new Map<string, Promise<unknown>>();
  #sending = 0;
  #era = 0;
  #mayReadKeys = true;

  constructor(services: EntityServices, entity: Entity) {
    if (entity?.kind !== "entity") {
      throw new MeshError("INVALID_CONTRACT", "A key goes with a contract made by entity().");
    }
    this.#services = services;
    this.#entity = entity;
    const { runtime } = services;
    for (const [name, command] of Object.entries(entity.commands)) {
      this.#routes.set(name, {
        runtime,
        entity: entity.name,
        name,
        output: command.output,
        makesOwnIds: makesOwnIds(entity),
        metrics: runtime.metrics.requests(entity.name, name, "client"),
        timeoutMs: command.timeout === undefined ? undefined : toMs(command.timeout),
      });
    }
  }

  /** Returns the client of one key. */
  of(key: string): Record<string, unknown> {
    validateKey(key);
    // Most clients send one command and never read the history, so its reader is made on demand.
    const past = (): EntityHistory => pastOf(this.#services, this.#entity, key);
    const client: Record<string, unknown> = {
      at: (when, options) => past().at(when, options),
      history: (options) => past().history(options),
    } satisfies EntityHistory;
    for (const name of this.#routes.keys()) {
      const call = async (input: unknown, given?: CommandOptions): Promise<unknown> => {
        const work = currentWork();
        const options = this.#marked(work, given);
        const once = this.#once(work, name, options?.id);
        if (once === undefined)
          return this.#direct(work, () => this.#execute(work, name, key, input, options));
        const route = this.#routes.get(name)!;
        const cipher = this.#cipherOf(name, key);
        const isIdUnstored = options?.id === undefined && work.task?.once === undefined;
        let wasRead = false;
        const onRead = () => void (wasRead = true);
        // Record the output as it has arrived, because its schema may transform it.
        const output = await once(work, {
          name: `command ${route.entity}.${name}`,
          target: key,
          value: input,
          id: options?.id,
          cure: CURE,
          secret: cipher !== undefined,
          personal: this.#entity.forgettable,
          cipher,
          entity: route.entity,
          wasRead: () => wasRead,
          markAsRead: onRead,
          hasActed: (id) => this.#hasExecuted(work, name, key, withId(options, id, false)),
          send: (id, value, changed) =>
            this.#execute(work, name, key, value, withId(options, id, changed), {
              ...route,
              output: UNPARSED,
              isIdUnstored,
              onRead,
            }),
        });
        const parsed = validate(route.output, output);
        if (parsed.success) return parsed.data;
        throw outsideSchema(
          `The output of ${route.entity}.${name}`,
          parsed.error,
          "INVALID_OUTPUT",
        );
      };
      call.send = (input: unknown, options?: SendOptions): Promise<SentCommandHandle<unknown>> => {
        const work = currentWork();
        return this.#send(work, name, key, input, this.#marked(work, options));
      };
      client[name] = call;
    }
    return client;
  }

  /** Marks an id that is stated outside tasks. A task records its commands itself. */
  #marked(work: Work, options: CommandOptions | undefined): CommandOptions | undefined {
    if (options?.id === undefined || work.task?.isHeld) return options;
    return makesOwnIds(this.#entity) ? options : { ...options, isStated: true };
  }

  #account(work: Work, command: string): void {
    work.task?.ledger?.sent("command", `${this.#entity.name}.${command}`);
  }

  /** Undefined if the running work need not record the command. */
  #once(work: Work, name: string, id: string | undefined): Once | undefined {
    if (makesOwnIds(this.#entity)) return undefined;
    const ofListener = work.task?.once;
    if (ofListener || this.#entity.commands[name]!.readOnly) return ofListener;
    const once = sendOnce(work, id);
    return (
      once &&
      ((_, one) =>
        once({
          ...one,
          send: (own, ...rest) => afterStallCheck(work, () => one.send(id ?? own, ...rest)),
        }))
    );
  }

  #direct<T>(work: Work, send: () => Promise<T>): Promise<T> {
    return makesOwnIds(this.#entity) ? send() : afterStallCheck(work, send);
  }

  /** Undefined unless the entity is forgettable or confidential. */
  #cipherOf(name: string, key: string): FollowUp<unknown>["cipher"] {
    const { trust, subjects } = this.#services.runtime;
    if (this.#entity.forgettable) return () => this.#personalCipher(key);
    if (!isConfidential(trust, this.#entity)) return undefined;
    return cipherOf(trust, () => subjects.rpcPartition(this.#entity.name, name, 0));
  }

  /** Undefined if the person is forgotten, or if this role may not read the entity's keys. */
  async #personalCipher(key: string): Promise<Cipher | undefined> {
    if (!this.#mayReadKeys) return undefined;
    const bucket = keyBucket("agent", this.#entity.name);
    try {
      return (await this.#services.runtime.personalKeys.find(bucket, escapeKey(key)))?.unlabeled;
    } catch (error) {
      if (isMeshError(error, "UNAUTHORIZED")) this.#mayReadKeys = false;
      else if (!isMeshError(error, "FORGOTTEN")) throw error;
      return undefined;
    }
  }

  #execute(
    work: Work,
    name: string,
    key: string,
    input: unknown,
    options?: CommandOptions,
    route?: EntityRoute,
  ): Promise<unknown> {
    this.#account(work, name);
    if (this.#entity !== Workspaces && makesOwnIds(this.#entity))
      noteThread(this.#entity.name, key, work.execution?.awaited());
    const called = {
      name,
      key,
      input: encodeInput(input),
      print: this.#print(name, input, options),
      isStated: options?.isStated,
    };
    const contentType = options?.contentType ?? this.#contentType(name, input);
    const after = this.#lastSent(this.#partition(key));
    return this.#call(work, called, after, { ...options, contentType }, route);
  }

  #contentType(name: string, input: unknown): string | undefined {
    return typeWithUnknownFields(this.#entity.commands[name]!.input, input);
  }

  /** Asks the key whether it remembers a command. It remembers no read and no refused command. */
  async #hasExecuted(
    work: Work,
    name: string,
    key: string,
    options: CommandOptions,
  ): Promise<boolean> {
    const route = { ...this.#routes.get(name)!, output: UNPARSED };
    try {
      await this.#call(work, { name, key, print: undefined }, 0, options, route);
      return true;
    } catch (error) {
      if (!isMeshError(error, "NO_TASK")) throw error;
      return (error.details as { executed?: boolean } | undefined)?.executed === true;
    }
  }

  /** Returns the sequence that a direct command must wait for. Resets after a rollback, so that none waits for a lost command. */
  #lastSent(partition: number): number {
    const { era } = this.#services.js.history(this.#services.store.commands);
    if (era !== this.#era) this.#sent.clear();
    this.#era = era;
    return this.#sent.get(partition) ?? 0;
  }

  #partition(key: string): number {
    return partitionOf(key, this.#entity.partitions);
  }

  /** Fingerprints the input of a command with a caller-chosen id, to detect reuse of that id with a different input. */
  #print(name: string, input: unknown, options: SendOptions = {}): string | undefined {
    if (options.id === undefined || options.anyInput === true) return undefined;
    const parsed = validate(this.#entity.commands[name]!.input, input);
    return fingerprint(input, parsed.success ? parsed.data : input);
  }

  async #call(
    work: Work,
    { name, key, ...given }: Called,
    after = 0,
    options: CommandOptions = {},
    route = this.#routes.get(name)!,
  ): Promise<unknown> {
    const { id = newId(), signal } = options;
    const command = { id: validateCommandId(id), after, ...given };
    return new EntityCall(work, route, this.#partition(key), key, command, options).run(signal);
  }

  async #send(
    work: Work,
    name: string,
    key: string,
    input: unknown,
    options: SendOptions = {},
  ): Promise<SentCommandHandle<unknown>> {
    const once = this.#once(work, name, options.id);
    const use = {
      name: `send ${this.#entity.name}.${name}`,
      entity: this.#entity.name,
      target: key,
      value: input,
      id: options.id,
    };
    const sending =
      once?.(work, {
        ...use,
        cure: CURE,
        secret: isSecret(this.#entity),
        send: (own, value, changed) =>
          this.#enqueue(work, name, key, value, withId(options, own, changed)),
      }) ?? this.#direct(work, () => this.#enqueue(work, name, key, input, options));
    const { log } = this.#services.runtime;
    const { id, print, sequence } = await (options.anyInput
      ? sending
      : watchId(work, log, use, sending));
    if (once) this.#noteSent(this.#partition(key), sequence); // another process may have sent it
    return {
      id,
      result: (waiting = {}) =>
        this.#call(currentWork(), { name, key, print }, sequence, { ...waiting, id }),
    };
  }

  #noteSent(partition: number, sequence: number): void {
    const { js, store } = this.#services;
    this.#sent.set(partition, Math.max(sequence, this.#lastSent(partition)));
    js.history(store.commands).saw({ sequence });
  }

  async #enqueue(work: Work, name: string, key: string, input: unknown, options: CommandOptions) {
    const { id = newId(), isStated, timeout = SEND_TIMEOUT_MS } = options;
    const untilMs = nowMs() + toMs(timeout);
    const print = this.#print(name, input, options);
    const command = {
      id: validateCommandId(id),
      after: 0,
      input: encodeInput(input),
      print,
      isStated,
    };
    const contentType = this.#contentType(name, input);
    const lineage = this.#services.runtime.chains.inherit(work, this.#entity.name, name);
    if (this.#sending >= MAX_SENDING) {
      throw overloaded(`${MAX_SENDING} commands wait to be stored. Await them.`);
    }
    const allowed = this.#services.runtime.chains.charge(work, lineage);
    if (allowed !== undefined) await allowed;
    this.#account(work, name);
    const fields = { name, command, lineage, contentType };
    const storing = this.#store(work, fields, key, id, untilMs, this.#storing.get(key));
    this.#storing.set(key, storing);
    this.#sending++;
    try {
      return { id, print, sequence: await storing };
    } finally {
      this.#sending--;
      if (this.#storing.get(key) === storing) this.#storing.delete(key);
    }
  }

  /** Stores a command after the key's previous command has been stored or has failed. */
  async #store(
    work: Work,
    { command, ...sent }: Stored,
    key: string,
    id: string,
    untilMs: number,
    before: Promise<unknown> | undefined,
  ): Promise<number> {
    await before?.catch(() => undefined);
    const { js, store, runtime } = this.#services;
    const { name: entity } = this.#entity;
    const partition = this.#partition(key);
    assertSameIsolation(
      runtime,
      entity,
      runtime.directory.candidates(entity, sent.name).slice(0, 1),
    );
    const personal = this.#entity.forgettable
      ? await runtime.personalKeys.ensure(keyBucket("agent", entity), escapeKey(key), { untilMs })
      : undefined;
    const envelopeId = newId();
    const scope = work.request;
    const bytes = envelopeBytes({
      kind: KINDS.task_delegation,
      id: envelopeId,
      sender: runtime.client,
      recipient: key,
      parents: scope && [scope.id],
      sentAt: nowUs(),
      trace:
        runtime.spans?.sent(work, "command", envelopeId, entity, sent.name) ??
        outgoingTrace(work) ??
        ulidToTraceparent(envelopeId),
      payload: commandPayload(personal ? encryptSent(personal, command) : command),
      ...sent,
      origin: scope?.agent,
    });
    // Escape the id like a key, because a user's id may contain line breaks, which headers cannot.
    const headers = { "Nats-Msg-Id": `${entity} ${escapeKey(key)} ${escapeKey(id)}` };
    const subject = runtime.subjects.command(entity, partition);
    try {
      const publish = async (): Promise<number> => {
        await store.open();
        return js.publish(subject, bytes, { headers });
      };
      const sequence = await this.#services.retryUntilDecided(publish, { untilMs });
      this.#noteSent(partition, sequence);
      return sequence;
    } catch (cause) {
      if (!isMeshError(cause, "TIMEOUT")) throw cause;
      const text = `${entity}.${sent.name}: the broker has not confirmed the command; send it again with the same id.`;
      throw new MeshError("TIMEOUT", text, { cause, details: { broker: true } });
    }
  }
}
