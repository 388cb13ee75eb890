import { MsgHdrsImpl, headers as newHeaders, type MsgHdrs } from "@nats-io/transport-node";
import { FIRST_STORED, isMeshError, isSealed, mapConcurrently } from "@plexus/core";
import { isEventTask } from "../../base/event-task-id.ts";
import type { ApiMessage } from "../jetstream/stored-message.ts";
import { RECHECK } from "../tasks/task-lane.ts";
import { readTailFile, type Manifest, type Restored, type TailMessage } from "./folder.ts";
import { kindOf, overwrites, type Kind } from "./order.ts";
import {
  MESSAGE_ID,
  addConsumers,
  recordGap,
  rememberIds,
  resetConsumers,
  trimLog,
} from "./restored-log.ts";
import { AT_ONCE, type BackupConnection } from "./backup-connection.ts";
import type { TimestampSigner } from "./timestamp-signer.ts";

/** The broker headers that a restore drops: write conditions and details of the old stream. Headers on how to store a message stay. */
const SPENT = /^Nats-(?!(?:Schedule|Schedule-Target|TTL|Rollup|Msg-Id)$)/i;
const STORE_FAILED = 10_077; // also returned for a second message on a subject that allows only one

/** Brings the restored streams from their snapshots to the backup's instant. */
export class RollForward {
  readonly #connection: BackupConnection;
  readonly #path: string;
  readonly #manifest: Manifest;
  readonly #signTimestamp: TimestampSigner;
  /** The subject of each queued task, by the subject root of its streams and then by task id. */
  readonly #queues = new Map<string, Map<string, string>>();
  /** The tasks that have ended between the snapshots and the instant, as their subject root and id. */
  readonly #ended = new Set<string>();

  constructor(
    connection: BackupConnection,
    path: string,
    manifest: Manifest,
    signTimestamp: TimestampSigner = (message) => message,
  ) {
    this.#signTimestamp = signTimestamp;
    this.#connection = connection;
    this.#path = path;
    this.#manifest = manifest;
  }

  async all(streams: readonly Restored[], onRead: (bytes: number) => void): Promise<void> {
    const kind = ({ config }: Restored): Kind => kindOf(this.#connection.mesh, config.name);
    const queues = streams.filter((one) => kind(one) === "tasks");
    for (const queue of queues) await this.#list(queue);
    const { instant, began } = this.#manifest;
    // The manifest lists results before tasks if it has an instant, and after them if not. `#store` relies on both orders.
    for (const one of streams) {
      await addConsumers(this.#connection, one);
      await trimLog(this.#connection, one);
      await this.#tails(one, kind(one), onRead);
      await resetConsumers(this.#connection, one);
      if (kind(one) !== "topics") continue;
      await rememberIds(this.#connection, one, instant?.at ?? began);
      await recordGap(this.#connection, one);
    }
    const queueOf = (stream: Restored) => queues.find((one) => rootOf(one) === rootOf(stream));
    for (const results of streams.filter((one) => kind(one) === "results")) {
      const { name, max_age } = results.config;
      const queue = queueOf(results);
      if (queue) await this.#renewResults(queue, results);
      await this.#connection.streams.update(name, { max_age });
    }
    for (const effects of streams.filter((one) => kind(one) === "effects")) {
      const queue = queueOf(effects);
      if (queue) await this.#markBegun(queue, effects);
    }
  }

  async #list(queue: Restored): Promise<void> {
    const subjects = await this.#subjects(queue, `${rootOf(queue)}.task.*.*.*.*.*`);
    this.#queues.set(rootOf(queue), new Map(subjects.map((one) => [lastToken(one), one])));
  }

  /**
   * Stores a stream's tails. Commands and keys get their old sequences, because an entity's owner treats commands up to the last sequence
   * in its journal as executed, and records hold revisions. Tasks get higher ones, because delayed tasks take sequences meanwhile, and flow
   * control treats a lower sequence as an older task.
   */
  async #tails(stream: Restored, kind: Kind, onRead: (bytes: number) => void): Promise<void> {
    const { config, reach = 0 } = stream;
    const held = new Map<string, number>(); // each subject's last sequence in the snapshot, which may already contain messages of the tail
    let { last } = stream;
    if (kind === "tasks") await this.#skip(stream, reach - last);
    for (const tail of stream.tails) {
      for await (const message of readTailFile(this.#path, tail, onRead)) {
        const { subject, sequence } = message;
        if (sequence <= stream.last && !held.has(subject)) {
          const found = await this.#connection.message(config.name, { last_by_subj: subject });
          held.set(subject, found?.seq ?? 0);
        }
        if (sequence <= stream.last && sequence <= held.get(subject)!) continue;
        if (kind === "commands") await this.#skip(stream, sequence - last - 1);
        else if (overwrites(config)) await this.#skip(stream, sequence - last - 1, subject);
        last = (await this.#store(stream, kind, this.#signTimestamp(message))) ?? last;
      }
    }
    if (kind === "commands") await this.#skip(stream, reach - last);
  }

  /** Resolves with the message's new sequence, or with undefined if the message is left out. */
  async #store(
    stream: Restored,
    kind: Kind,
    message: Omit<TailMessage, "sequence">,
  ): Promise<number | undefined> {
    const { subject } = message;
    const { name, discard_new_per_subject: keepsFirst } = stream.config;
    const root = rootOf(stream);
    const queued = this.#queues.get(root);
    const id = lastToken(subject);
    const tokens = subject.slice(root.length).split(".").length;
    const anyLane = `${root}.task.*.*.*.*.${id}`;
    if (kind === "tasks" && tokens === 7) {
      if (this.#ended.has(`${root} ${id}`)) return undefined;
      if (queued!.has(id)) await this.#purge(name, anyLane);
      queued!.set(id, subject);
    } else if (kind === "results" && this.#manifest.instant === undefined) {
      // The other streams of such a backup may lack the writes of a task that ended late, so it must run again.
      if (subject.startsWith(`${root}.done.`) && queued?.has(id)) return undefined;
    } else if (kind === "results" && tokens === 3) {
      this.#ended.add(`${root} ${id}`);
      if (queued?.delete(id)) await this.#purge(name.replace(/results(?=~|$)/, "tasks"), anyLane);
    }
    try {
      return await this.#publish(message);
    } catch (error) {
      if (!keepsFirst || !isMeshError(error) || error.details !== STORE_FAILED) throw error;
      await this.#purge(name, subject); // replace a removed record, such as the old result of a dead letter that was retried
      return this.#publish(message);
    }
  }

  /** Uses up sequences. @param subject a key that is written next, for streams that allow no purge */
  async #skip({ config }: Restored, count: number, subject?: string): Promise<void> {
    for (let left = count; left > 0; left -= AT_ONCE) {
      const each = Array.from({ length: Math.min(left, AT_ONCE) }, () => []);
      if (subject === undefined) await this.#connection.skip(config, each);
      else await Promise.all(each.map((headers) => this.#publish({ subject, headers, data: "" })));
    }
  }

  /**
   * Restarts the age of each result whose task is still queued. A host acknowledges a task some time after it stores the result.
   * If an old backup's result expired, the next host would execute the task again.
   */
  async #renewResults(queue: Restored, results: Restored): Promise<void> {
    const root = rootOf(queue);
    const last = ({ config }: Restored, subject: string) =>
      this.#connection.message(config.name, { last_by_subj: subject });
    await mapConcurrently([...this.#queues.get(root)!], AT_ONCE, async ([id, subject]) => {
      const result = await last(results, `${root}.*.${id}`); // an isolated agent has two such subjects
      const task = result && (await last(queue, subject));
      // An older result is that of an earlier task with the same key.
      if (!result || !task || Date.parse(result.time) < Date.parse(task.time)) return;
      await this.#replace(results, result, headersOf(result));
    });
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
      const headers = headersOf(found);
      if (headers.has(RECHECK) || headers.has("Nats-Schedule")) continue;
      headers.set(RECHECK, "1");
      await this.#replace(queue, found, headers);
    }
  }

  async #replace({ config }: Restored, found: ApiMessage, headers: MsgHdrs): Promise<void> {
    const { subject, data = "", time } = found;
    await this.#purge(config.name, subject);
    const again = { subject, headers: [...headers], data, storedAt: Date.parse(time) };
    await this.#publish(headers.has(FIRST_STORED) ? again : this.#signTimestamp(again));
  }

  async #publish(message: Omit<TailMessage, "sequence">): Promise<number> {
    const headers = message.headers.filter(([name]) => !SPENT.test(name));
    const { seq, duplicate } = await this.#connection.store({ ...message, headers });
    if (!duplicate) return seq;
    // The old stream had forgotten the id's first use, and has stored both messages.
    return this.#publish({ ...message, headers: headers.filter(([name]) => name !== MESSAGE_ID) });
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

function headersOf({ hdrs }: ApiMessage): MsgHdrs {
  return hdrs ? MsgHdrsImpl.decode(Buffer.from(hdrs, "base64")) : newHeaders();
}

function lastToken(subject: string): string {
  return subject.slice(subject.lastIndexOf(".") + 1);
}
