import { Workspaces, escapeKey, isMeshError, partitionOf, type DecideOptions } from "@plexus/core";
import {
  LocalWorkspaces,
  type ContentName,
  type ContentStore,
  type RecordedCommand,
  type WorkspaceMesh,
  type WorkspaceRecords,
} from "@plexus/workspace";
import { Deadline } from "../../runtime/deadline.ts";
import type { Logger } from "../../base/log.ts";
import { isNoStream } from "../../transport/jetstream/error.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { BlobStore } from "../../transport/stores/blob-store.ts";
import { readCommand } from "../partitions/record.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { StoreClient } from "../../runtime/store-client.ts";
import { assertSameIsolation, runtimeOf } from "../../runtime/isolation.ts";
import { EntityStore } from "../../transport/stores/entity-store.ts";
import { Claims } from "./claims.ts";

const TIMEOUT_MS = 30_000;
const VOTES = "workspace"; // the decision topic for votes on conflicts
const VOTE_MS = 2_000; // short, because the workspace's other commands wait during the vote
const BATCH = 256; // records per read
const LOOKS_AT_ONCE = 32;

/** The part of the mesh's decisions API that a workspace uses to settle a conflict by vote. */
interface Decisions {
  mayDecide(topic: string): boolean;
  decide(question: string, options: DecideOptions): Promise<{ readonly value?: unknown }>;
}

/** Storage for a mesh's workspaces: file contents are in their own stream, and commits are in the entity journal. */
export class WorkspaceStore extends StoreClient<BlobStore> implements WorkspaceMesh {
  readonly workspaces = new LocalWorkspaces(this);
  readonly #ended = new AbortController();
  readonly #decisions: () => Decisions;
  readonly #claims: Claims;
  #votesRefused = false;

  constructor(runtime: Runtime, decisions: () => Decisions) {
    const { link, subjects, client } = runtime;
    const js = new JetStream(link, `${subjects.inbox(client)}.wsjs`);
    const store = new BlobStore(js, link, subjects);
    const reopen = (): Promise<void> => {
      store.forget();
      return store.open();
    };
    super(runtimeOf(runtime, Workspaces.name), js, store, { reopen, patienceMs: TIMEOUT_MS });
    this.#decisions = decisions;
    this.#claims = new Claims(js, this.runtime.subjects);
  }

  get log(): Logger {
    return this.runtime.log;
  }

  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  readonly contents: ContentStore = {
    put: async (content, { path, ...options } = {}) => {
      using deadline = new Deadline("A content", options, this.runtime.quorum);
      const { untilMs } = deadline;
      return await deadline.race(
        this.retryUntilDecided(() => this.store.put(content, path), { untilMs }),
      );
    },
    get: (name) => this.retryUntilDecided(() => this.store.get(name)),
  };

  async claim(
    workspace: string,
    after: number,
    names: readonly ContentName[],
  ): Promise<ContentName[]> {
    const hashes = names.map(({ hash }) => hash);
    await this.retryUntilDecided(() => this.#claims.store(workspace, after, hashes));
    const absent: ContentName[] = [];
    const look = async (name: ContentName): Promise<void> => {
      if (!(await this.retryUntilDecided(() => this.store.has(name)))) absent.push(name);
    };
    for (let from = 0; from < names.length; from += LOOKS_AT_ONCE)
      await Promise.all(names.slice(from, from + LOOKS_AT_ONCE).map(look));
    return absent;
  }

  async decide(question: string, options: DecideOptions): Promise<unknown> {
    const decisions = this.#decisions();
    if (this.#votesRefused || !decisions.mayDecide(VOTES)) return undefined;
    try {
      const signal = AbortSignal.timeout(VOTE_MS);
      return (await decisions.decide(question, { ...options, topic: VOTES, signal })).value;
    } catch (error) {
      this.#votesRefused =
        isMeshError(error, "UNAUTHORIZED") || isMeshError(error, "LIMIT_EXCEEDED");
      this.log.warn({ err: error }, "a vote is counted without a proof");
      return undefined;
    }
  }

  records(workspace: string): WorkspaceRecords {
    const { js } = this;
    const { link, subjects } = this.runtime;
    const partition = partitionOf(workspace, Workspaces.partitions);
    const subject = subjects.log(Workspaces.name, partition, escapeKey(workspace));
    const stream = subjects.stream("journal");
    const history = js.history(stream);
    const seen = (found: StoredMessage | undefined): StoredMessage | undefined => {
      if (found) history.saw({ sequence: found.sequence, storedAt: found.storedAt });
      return found;
    };
    return {
      history,
      batch: async (from) => {
        const found = await this.#ask(() => js.batch(stream, subject, from, BATCH));
        seen(found?.at(-1));
        return (found ?? []).map(readRecord);
      },
      next: async (from) => {
        const found = seen(await this.#ask(() => js.next(stream, subject, from)));
        return found && readRecord(found);
      },
      last: async () => seen(await this.#ask(() => js.last(stream, subject)))?.sequence ?? 0,
      listen: (wake) => {
        const subscription = link.subscribe(subject, wake);
        return () => subscription.unsubscribe();
      },
    };
  }

  connectionRestored(): void {
    // Nothing to do: a workspace's followers poll the journal themselves.
  }

  override close(): void {
    super.close();
    this.#ended.abort();
  }

  /** Queries the journal with retries. Returns undefined if the journal does not exist, because no entity was ever hosted. */
  #ask<T>(ask: () => Promise<T>): Promise<T | undefined> {
    return this.retryUntilDecided(async () => {
      assertSameIsolation(this.runtime, Workspaces.name);
      try {
        return await ask();
      } catch (error) {
        if (!isNoStream(error)) throw error;
        await new EntityStore(this.runtime.link, this.runtime.subjects).assertUnshared();
        return undefined;
      }
    });
  }
}

function readRecord({ sequence, storedAt, data }: StoredMessage): RecordedCommand {
  return { sequence, storedAt, events: readCommand(data).events };
}
