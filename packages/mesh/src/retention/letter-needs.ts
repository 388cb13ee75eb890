import {
  decodePayload,
  demandUnsealed,
  escapeKey,
  fingerprint,
  ignoring,
  isSealed,
  notedThreads,
  readLineage,
} from "@plexus/core";
import { ifReadable } from "../base/expected-errors.ts";
import { deadTasks } from "../durable/listeners/task-lists.ts";
import { recordsSuffix } from "../durable/threads/record.ts";
import { EffectRecords } from "../durable/records/effect-records.ts";
import { entriesIn } from "../runtime/sends/kept-entries.ts";
import { usesRecord } from "../runtime/sends/used-threads.ts";
import { readEnvelope } from "../runtime/stored-envelope.ts";
import { listAll } from "../transport/jetstream/broker-api.ts";
import { noneWithoutStream } from "../transport/jetstream/error.ts";
import type { StoredMessage } from "../transport/jetstream/stored-message.ts";
import { addressOf } from "../transport/tasks/task-lane.ts";
import { allQueues } from "./needed-events.ts";
import type { Pass } from "./pass.ts";

const LEAST_MARGIN_MS = 600_000; // a process records its spending some time after the call

/** Returns a test for the threads that dead letters and queued tasks need, by their suffixes. */
export async function neededThreads(pass: Pass, agent: string) {
  const threads = new Set<string>();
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
  const prints = new Set<string>();
  for await (const records of recordsOfSenders(pass, agent, (id) => threads.has(`task@${id}`))) {
    for (const print of notedThreads(records)) prints.add(print);
    // A run that was started without a thread has the id of its send as one, also after a crash.
    const sends = ifReadable(() => entriesIn(records)); // a person's are encrypted
    for (const { intent } of [...(sends?.values() ?? [])].flat()) threads.add(intent.id);
  }
  for (const thread of threads) prints.add(fingerprint(recordsSuffix(thread)));
  return (suffix: string): boolean => prints.has(fingerprint(suffix));
}

/** The records of each dead letter, and of each open task that has noted a thread of the agent. */
async function* recordsOfSenders(pass: Pass, agent: string, isOpen: (id: string) => boolean) {
  for (const tasks of await pass.ask(() => allQueues(pass))) {
    const letters = await pass.ask(() => noneWithoutStream(deadTasks(tasks, "*", "*")));
    const filter = tasks.runtime.subjects.effect("*", escapeKey(usesRecord(agent)));
    const users = [...(await pass.subjects(tasks.store.effects, filter)).keys()];
    const open = users.map((subject) => subject.split(".").at(-2)!).filter(isOpen);
    for (const id of new Set([...(letters ?? []), ...open])) {
      pass.throwIfCanceled();
      const read = () => EffectRecords.ofTask(tasks, id);
      yield (await pass.ask(read).catch(ignoring("UNTRUSTED", "BAD_MESSAGE"))) ?? [];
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
