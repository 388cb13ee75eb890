import { MsgHdrsImpl, headers as newHeaders } from "@nats-io/transport-node";
import { FIRST_STORED, isMeshError, isSealed } from "@plexus/core";
import { isEventTask } from "../../base/event-task-id.ts";
import { apiAnswer } from "../jetstream/error.ts";
import { RECHECK } from "../stores/task-lane.ts";
import { readTailFile, type SavedStream, type TailMessage } from "./folder.ts";
import { LATE, kindOf, type Kind } from "./order.ts";
import type { BackupConnection } from "./backup-connection.ts";
import type { TimestampSigner } from "./timestamp-signer.ts";

/** A stream that was restored from its snapshot, with its last sequence at that point. */
export interface Restored extends SavedStream {
  readonly last: number;
}

/** The broker headers that a replay drops: write conditions and details of the old stream. Headers on how to store a message stay. */
const SPENT = /^Nats-(?!(?:Schedule|Schedule-Target|TTL|Rollup)$)/i;
const AT_ONCE = 256;
const STORE_FAILED = 10_077; // also returned for a second message on a subject that allows only one

/** Adds to the restored streams the messages that were stored after their snapshots began, and makes the streams mutually consistent. */
export class Replay {
  readonly #connection: BackupConnection;
  readonly #path: string;
  readonly #signTimestamp: TimestampSigner;
  /** The subject of each queued task, by the subject root of its streams and then by task id. */
  readonly #queues = new Map<string, Map<string, string>>();

  constructor(
    connection: BackupConnection,
    path: string,
    signTimestamp: TimestampSigner = (message) => message,
  ) {
    this.#signTimestamp = signTimestamp;
    this.#connection = connection;
    this.#path = path;
  }

  async all(streams: readonly Restored[], onRead: (bytes: number) => void): Promise<void> {
    const kind = ({ config }: Restored): Kind => kindOf(this.#connection.mesh, config.name);
    const queues = streams.filter((one) => kind(one) === "tasks");
    for (const queue of queues) await this.#list(queue);
    for (const one of streams.toSorted((a, b) => LATE.indexOf(kind(a)) - LATE.indexOf(kind(b)))) {
      await this.#advance(one);
      await this.#tails(one, kind(one), onRead);
    }
    for (const effects of streams.filter((one) => kind(one) === "effects")) {
      const queue = queues.find((one) => rootOf(one) === rootOf(effects));
      if (queue) await this.#markBegun(queue, effects);
    }
  }

  async #list(queue: Restored): Promise<void> {
    const subjects = await this.#subjects(queue, `${rootOf(queue)}.task.*.*.*.*.*`);
    this.#queues.set(rootOf(queue), new Map(subjects.map((one) => [lastToken(one), one])));
  }

  async #tails(stream: Restored, kind: Kind, onRead: (bytes: number) => void): Promise<void> {
    const { name } = stream.config;
    const held = new Map<string, number>(); // each subject's last sequence in the snapshot, which may already hold replayed messages
    for (const tail of stream.tails) {
      for await (const message of readTailFile(this.#path, tail, onRead)) {
        const { subject, sequence } = message;
        if (sequence <= stream.last && !held.has(subject)) {
          const last = await this.#connection.message(name, { last_by_subj: subject });
          held.set(subject, last?.seq ?? 0);
        }
        if (sequence > stream.last || sequence > held.get(subject)!)
          await this.#store(stream, kind, this.#signTimestamp(message));
      }
    }
  }

  async #store(
    stream: Restored,
    kind: Kind,
    message: Omit<TailMessage, "sequence">,
  ): Promise<void> {
    const { subject } = message;
    const { name } = stream.config;
    const root = rootOf(stream);
    const queued = this.#queues.get(root);
    const id = lastToken(subject);
    if (kind === "tasks" && subject.slice(root.length).split(".").length === 7) {
      if (queued!.has(id)) await this.#purge(name, `${root}.task.*.*.*.*.${id}`);
      queued!.set(id, subject);
    }
    // Skip the result of a task that ended after the other streams were copied. They lack its writes, so it must run again.
    if (kind === "results" && subject.startsWith(`${root}.done.`) && queued?.has(id)) return;
    try {
      await this.#publish(message);
    } catch (error) {
      if (kind !== "results" || !isMeshError(error) || error.details !== STORE_FAILED) throw error;
      await this.#purge(name, subject); // replace the old result of a dead letter that was retried
      await this.#publish(message);
    }
  }

  /**
   * Skips the sequences that the old stream assigned after its snapshot, because other records refer to them. An entity's owner treats
   * commands up to the last sequence in its journal as executed, and flow control treats a lower sequence as an older task.
   */
  async #advance({ config, reach = 0, last }: Restored): Promise<void> {
    const filler = {
      subject: config.subjects[0]!.replace(">", "=restored"),
      headers: [],
      data: "",
    };
    for (let left = reach - last; left > 0; left -= AT_ONCE) {
      const length = Math.min(left, AT_ONCE);
      await Promise.all(Array.from({ length }, () => this.#publish(filler)));
      await this.#purge(config.name, filler.subject);
    }
  }

  /**
   * Marks queued tasks that have recorded effects as possible repeats. A snapshot may not know that a task was delivered, and a host reads
   * recorded effects only for a possible repeat. A sealed task always counts as one.
   */
  async #markBegun(queue: Restored, effects: Restored): Promise<void> {
    const root = rootOf(queue);
    const queued = this.#queues.get(root)!;
    if (queued.size === 0) return;
    const { name } = queue.config;
    const recorded = await this.#subjects(effects, `${root}.effect.*.*`);
    const begun = recorded.map((subject) => subject.split(".").at(-2)!);
    // Mark the tasks of events too: one may have ended during the snapshot, and its key's next event may be queued.
    for (const id of new Set([...begun, ...[...queued.keys()].filter(isEventTask)])) {
      if (!queued.has(id)) continue;
      const found = await this.#connection.message(name, { last_by_subj: queued.get(id) });
      if (!found?.data || isSealed(Buffer.from(found.data, "base64"))) continue;
      const headers = found.hdrs
        ? MsgHdrsImpl.decode(Buffer.from(found.hdrs, "base64"))
        : newHeaders();
      if (headers.has(RECHECK) || headers.has("Nats-Schedule")) continue;
      headers.set(RECHECK, "1");
      await this.#purge(name, found.subject);
      const { subject, data, time } = found;
      const marked = { subject, headers: [...headers], data, storedAt: Date.parse(time) };
      await this.#publish(headers.has(FIRST_STORED) ? marked : this.#signTimestamp(marked));
    }
  }

  async #publish({ subject, headers: all, data }: Omit<TailMessage, "sequence">): Promise<void> {
    const kept = all.filter(([name]) => !SPENT.test(name));
    const options =
      kept.length === 0 ? {} : { headers: MsgHdrsImpl.fromRecord(Object.fromEntries(kept)) };
    const target = subject.startsWith("$KV.") ? this.#connection.link.toBucket(subject) : subject;
    const answer = await this.#connection.request(target, Buffer.from(data, "base64"), options);
    apiAnswer(`Restoring ${subject}`, answer);
  }

  async #purge(stream: string, filter: string): Promise<void> {
    await this.#connection.api(`STREAM.PURGE.${stream}`, { filter });
  }

  async #subjects({ config }: Restored, filter: string): Promise<string[]> {
    return Object.keys((await this.#connection.info(config.name, filter)).state.subjects ?? {});
  }
}

/** The subject prefix of a task or entity stream: the mesh's name, plus the agent's name if it is isolated. */
function rootOf({ config }: Restored): string {
  return config.subjects[0]!.split(".").slice(0, -2).join(".");
}

function lastToken(subject: string): string {
  return subject.slice(subject.lastIndexOf(".") + 1);
}
