import {
  MeshError,
  assistantOf,
  didYouMean,
  entity,
  escapeKey,
  partitionOf,
  raceSignal,
  toMs,
  token,
  type Duration,
} from "@plexus/core";
import { z } from "zod";
import { nowMs } from "../base/clock.ts";
import type { CommandOptions } from "../durable/entities/command-route.ts";
import type { EntityState } from "../durable/entities/history.ts";
import { readRecords, type Asking } from "../data/journals/record-reader.ts";
import { clearCommand, readCommand } from "../data/partitions/record.ts";
import { layoutKey } from "../data/partitions/shard-record.ts";
import { askGuarded } from "../runtime/control/guarded-verbs.ts";
import { newest } from "../transport/jetstream/newest-messages.ts";
import type { StoredMessage } from "../transport/jetstream/stored-message.ts";
import { validateKey } from "../base/key.ts";
import type { Session } from "../session.ts";
import { isForgettable, isOfAssistant, partitionsIn } from "../data/partitions/layout.ts";

/** An entity event as it was recorded, without being upgraded to the contract's current version. */
export interface RecordedEntityEvent {
  readonly sequence: number;
  /** Milliseconds since the epoch, by the broker's clock. */
  readonly at: number;
  /** The name of the command that produced the event. */
  readonly command: string;
  readonly type: string;
  readonly version: number;
  readonly data: unknown;
}

interface ReadOptions {
  /** How long to wait for an answer. Default 30 s. */
  readonly timeout?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Accesses entities by name, without their contracts. Every method rejects with `NO_AGENT` if the entity was never hosted. */
export class MeshEntities {
  readonly #session: Session;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Executes a command. The host checks the input; the output is not checked. */
  async invoke(
    name: string,
    key: string,
    command: string,
    input: unknown,
    options?: CommandOptions,
  ): Promise<unknown> {
    const contract = entity(name, {
      ...(await this.#layout(name)),
      state: z.null(),
      initial: null,
      events: {},
      fold: {},
      commands: { [command]: { input: z.unknown(), output: z.unknown() } },
    });
    const call = this.#session.entities.client(contract, key)[command];
    return (call as (input: unknown, options?: CommandOptions) => Promise<unknown>)(input, options);
  }

  /** Returns a key's state, now or `at` a sequence or time. Needs a live instance, because folding events requires the contract. */
  async state(
    name: string,
    key: string,
    {
      at = Number.MAX_SAFE_INTEGER,
      timeout = "30s",
      signal,
    }: ReadOptions & { readonly at?: number | Date | undefined } = {},
  ): Promise<EntityState> {
    validateKey(key);
    await this.#layout(name, "events");
    const [latest] = [...this.#session.directory.peers()]
      .map(({ info }) => info)
      .filter(({ agent }) => agent === name)
      .toSorted((a, b) => b.startedAt - a.startedAt);
    if (latest === undefined) {
      throw new MeshError(
        "NO_AGENT",
        `No process hosts entity ${name}: its history can be read, its state cannot.`,
      );
    }
    const asked = askGuarded(this.#session.requireOpen(), latest.instance, "state", toMs(timeout), [
      key,
      at,
    ]);
    return (await raceSignal(asked, signal)) as EntityState;
  }

  /** Yields the events of a key in order. Needs no live instance. */
  async *history(
    name: string,
    key: string,
    options: ReadOptions = {},
  ): AsyncGenerator<RecordedEntityEvent> {
    const { asking, source, eventsOf } = await this.#journal(name, key, options);
    for await (const record of readRecords(asking, source, { signal: options.signal }))
      yield* await eventsOf(record);
  }

  /** @internal Returns the last `limit` events of a key in order, without reading its whole history. */
  async lastEvents(
    name: string,
    key: string,
    limit: number,
    options: ReadOptions = {},
  ): Promise<RecordedEntityEvent[]> {
    const { asking, source, eventsOf } = await this.#journal(name, key, options);
    const { signal } = options;
    const pages: RecordedEntityEvent[][] = [];
    // A command may have recorded no event, so ever more records are read until they hold enough.
    for (let before = Infinity, most = limit; pages.flat().length < limit; most *= 2) {
      const selection = { subject: source.subject, limit: most, before, signal };
      const records = await asking.retryUntilDecided(() =>
        newest(asking.js, source.stream, { ...selection, pick: (record) => record }),
      );
      pages.unshift((await Array.fromAsync(records, eventsOf)).flat());
      if (records.length < most) break;
      before = records[0]!.sequence;
    }
    return pages.flat().slice(-limit);
  }

  async #journal(name: string, key: string, { timeout = "30s" }: ReadOptions) {
    validateKey(key);
    const partition = partitionOf(key, (await this.#layout(name, "events")).partitions);
    const services = this.#session.entities.servicesOf(name);
    const { js, store, runtime } = services;
    const asking: Asking = {
      js,
      retryUntilDecided: (request, options) =>
        services.retryUntilDecided(request, { ...options, untilMs: nowMs() + toMs(timeout) }),
    };
    const subject = runtime.subjects.log(name, partition, escapeKey(key));
    const source = { stream: store.journal, subject, open: () => store.open() };
    const eventsOf = async ({ data: bytes, sequence, storedAt: at }: StoredMessage) => {
      const { command, events } = await clearCommand(
        runtime.personalKeys,
        name,
        readCommand(bytes),
      );
      return events.map(([type, data, version = 1]) => ({
        sequence,
        at,
        command,
        type,
        version,
        data,
      }));
    };
    return { asking, source, eventsOf };
  }

  /** Reads the stored layout. With `needs: "events"`, throws for an assistant, which has none. */
  async #layout(name: string, needs?: "events") {
    const { leases, directory, mesh } = this.#session;
    const found = await leases.store.look(layoutKey(token("Entity", name)));
    if (found === undefined) {
      const hint = directory.has(name)
        ? " It is an agent."
        : didYouMean(
            name,
            [...directory.peers()].map(({ info }) => info.agent),
          );
      throw new MeshError(
        "NO_AGENT",
        `No process has ever hosted entity ${name} in mesh ${mesh}.${hint}`,
      );
    }
    if (needs && isOfAssistant(found.value)) {
      const assistant = assistantOf(name)!;
      const text = `${name} holds the conversations of assistant ${assistant}, which have no state and no events. Read one with conversation(mesh, "${assistant}", id).history().`;
      throw new MeshError("INVALID_INPUT", text);
    }
    const partitions = partitionsIn(this.#session.requireOpen(), name, found.value);
    return { partitions, forgettable: isForgettable(found.value) };
  }
}
