import { decodePayload, demandUnsealed, ignoring, isSealed, readLineage } from "@plexus/core";
import { ifReadable } from "../base/expected-errors.ts";
import { deadTasks } from "../durable/listeners/task-lists.ts";
import { recordsSuffix } from "../durable/threads/record.ts";
import { EffectRecords } from "../durable/workers/effect-records.ts";
import { entriesIn } from "../runtime/sends/kept-entries.ts";
import { readEnvelope } from "../runtime/stored-envelope.ts";
import { listAll } from "../transport/jetstream/broker-api.ts";
import { noneWithoutStream } from "../transport/jetstream/error.ts";
import type { StoredMessage } from "../transport/jetstream/stored-message.ts";
import { addressOf } from "../transport/tasks/task-lane.ts";
import { allQueues } from "./needed-events.ts";
import type { Pass } from "./pass.ts";

const LEAST_MARGIN_MS = 600_000; // a process records its spending some time after the call

/** The threads that dead letters and queued tasks may continue, as the suffixes of their records. */
export async function neededThreads(pass: Pass, agent: string): Promise<Set<string>> {
  const threads = new Set(await Array.fromAsync(idsOfSends(pass)));
  // Look twice, because a retry moves a task. It is stored anew before it is removed.
  for (const kind of ["dead", "tasks", "dead"] as const) {
    for (const { stream, root } of await streamsOf(pass, kind)) {
      const filter = kind === "dead" ? `${root}.dead.*.*.>` : `${root}.task.*.*.*.*.*`;
      for (const subject of await pass.ask(() => pass.js.subjects(stream, filter))) {
        const id =
          kind === "dead" ? subject.slice(root.length).split(".")[4] : addressOf(subject).id;
        threads.add(`task@${id}`); // the thread of a `graphTask`
      }
      // The letter of a run or a turn names its thread.
      const own = `${root}.${kind === "dead" ? "dead" : "task"}.${agent}.*.>`;
      for await (const message of pass.messages(stream, own)) {
        const payload = envelopeOf(message)?.payload;
        const { thread } = Object(payload && ifReadable(() => decodePayload(payload)));
        if (typeof thread === "string") threads.add(thread);
      }
    }
  }
  return new Set([...threads].map(recordsSuffix));
}

/** The ids of the dead letters' sends. A run that was started without a thread has its id as one. */
async function* idsOfSends(pass: Pass): AsyncGenerator<string> {
  for (const tasks of await pass.ask(() => allQueues(pass))) {
    const letters = () => noneWithoutStream(deadTasks(tasks, "*", "*"));
    for (const id of (await pass.ask(letters)) ?? []) {
      pass.throwIfCanceled();
      const read = () => EffectRecords.ofTask(tasks, id);
      const records = await pass.ask(read).catch(ignoring("UNTRUSTED", "BAD_MESSAGE"));
      const sends = records && ifReadable(() => entriesIn(records)); // a person's are encrypted
      for (const group of sends?.values() ?? []) yield* group.map(({ intent }) => intent.id);
    }
  }
}

/**
 * Returns a test for the budgets that a retry may spend from. A dead letter names only those of its
 * request. So any other passes if it was used within `ageMs` of the time in which the letters' work ran.
 */
export async function neededBudgets(pass: Pass, ageMs: number) {
  const names = new Set<string>();
  let [from, to] = [Infinity, -Infinity];
  for (const { stream, root } of await streamsOf(pass, "dead")) {
    for await (const letter of pass.messages(stream, `${root}.dead.*.*.>`)) {
      const { sentAt = Infinity, lineage } = envelopeOf(letter) ?? {};
      from = Math.min(from, sentAt / 1_000, letter.storedAt);
      to = Math.max(to, letter.storedAt);
      if (typeof lineage !== "object") continue;
      for (const { id } of readLineage(lineage).limits?.accounts ?? []) names.add(`request:${id}`);
    }
  }
  const marginMs = Math.max(ageMs, LEAST_MARGIN_MS);
  return (name: string, usedAt: number): boolean =>
    names.has(name) || (from - marginMs <= usedAt && usedAt <= to + marginMs);
}

/** Throws `UNTRUSTED` for an encrypted message, because the prune cannot tell what that needs. */
function envelopeOf({ data }: StoredMessage) {
  if (isSealed(data)) demandUnsealed(data);
  return ifReadable(() => readEnvelope(data));
}

/** The shared stream of one kind, and those of isolated agents. */
async function streamsOf(pass: Pass, kind: "dead" | "tasks") {
  const { subjects } = pass.runtime;
  const names = () => listAll(pass.js, "STREAM.NAMES", { subject: `${subjects.mesh}.>` });
  return (await pass.ask(names)).flatMap((stream) => {
    const [name, owner] = stream.split("~");
    if (name !== subjects.stream(kind)) return [];
    return { stream, root: owner === undefined ? subjects.root : subjects.of(owner).root };
  });
}
