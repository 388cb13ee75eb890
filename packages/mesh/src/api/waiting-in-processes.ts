import {
  ERROR_CODES,
  failedWorkAgent,
  isHandoffLock,
  mapConcurrently,
  waitAfter,
} from "@plexus/core";
import type { Entity, ErrorCode, Wait } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import type { ListedThread, ThreadQuery } from "../durable/threads/listing.ts";
import type { Mesh } from "../mesh.ts";
import { LATE } from "../observation/monitor/wait-reasons.ts";
import type { Share, Survey, WorkSource } from "../observation/monitor/wait-reasons.ts";
import type { Halt } from "../runtime/halts.ts";
import type { HeldWait } from "../runtime/runtime.ts";
import { sessionOf } from "../session-of.ts";
import { noneWithoutStream } from "../transport/jetstream/error.ts";

type Surveyed = WorkSource & { readonly survey: Survey; readonly halt?: Halt | undefined };

/** Failed turns are looked for in this many conversations that were written within this time. */
const RECENT = { conversations: 100, ms: 15 * 60_000 };
const AT_ONCE = 8;
const UNLESS_REFUSED = ignoring("UNAUTHORIZED", "UNTRUSTED", "INVALID_CONTRACT", "KEY_MISSING");

/** Surveys commands, followers, runs and turns, which stay with their process between attempts, as far as this role may read them. */
export async function surveyProcesses(mesh: Mesh): Promise<Surveyed[]> {
  const { QuestionReader } = await import("../durable/questions/reader.ts");
  const reader = new QuestionReader(sessionOf(mesh), mesh);
  const mayRead = (name: string) => reader.mayRead(`agent:${name}`);
  const [{ waits } = { waits: [] }, askers = [], stored] = await Promise.all([
    sessionOf(mesh).requireOpen().waits.ask().catch(UNLESS_REFUSED),
    reader.askers.all().catch(UNLESS_REFUSED),
    storedCommands(mesh, mayRead),
  ]);
  const held = (kind: HeldWait["kind"], name: string) =>
    waits.filter((one) => one.kind === kind && one.name === name);
  const readable = askers.filter(({ contract }) => mayRead(contract.name));
  const threads = await mapConcurrently(readable, AT_ONCE, ({ kind, name, contract }) =>
    (kind === "graph"
      ? surveyRuns(mesh, contract, held("run", name))
      : surveyTurns(mesh, contract)
    ).catch(UNLESS_REFUSED),
  );
  const mayReadOwner = ({ kind, name }: HeldWait) =>
    kind === "follower"
      ? reader.mayRead(`journal:${name.split(".")[0]}`)
      : mayRead(failedWorkAgent(kind, name));
  const others = waits.filter(({ kind }) => kind !== "command" && kind !== "run");
  const byOwner = Map.groupBy(others.filter(mayReadOwner), ({ kind, name }) => `${kind} ${name}`);
  return [
    ...threads.flatMap((some) => some ?? []),
    ...[...stored].map(([name, count]) => surveyCommands(mesh, name, count, held("command", name))),
    ...byOwner.values().map((some) => surveyHeld(mesh, some)),
  ];
}

const isLong = ({ since = Infinity }: Wait) => Date.now() - since > LATE.ms;

/** Describes a failure by its code alone, because its message may quote a person. */
function shareOf({ reason, code, count = 1 }: Wait & { readonly count?: number }): Share {
  const error = code
    ? { code, message: ERROR_CODES[code as ErrorCode]?.meaning ?? code }
    : undefined;
  return { reason, count, error };
}

/** The survey of work whose process is alive, and states all its waits. */
function surveyOf(waits: readonly (Wait & { readonly count?: number })[]): Survey {
  const stated = waits.map(shareOf);
  const open = stated.reduce((all, { count }) => all + count, 0);
  return {
    running: 0,
    rest: "slow handler",
    open,
    stated,
    isLate: waits.some(isLong),
    hasHost: true,
  };
}

/** Counts the stored commands by entity. */
async function storedCommands(mesh: Mesh, mayRead: (entity: string) => boolean) {
  const { entities, leases } = sessionOf(mesh);
  const keys = (await leases.store.keysIfAny("shards").catch(UNLESS_REFUSED)) ?? [];
  const names = keys.map((key) => key.split(".")[1]!).filter(mayRead);
  // The shared stream also holds the commands of entities that have never had a host.
  if (!sessionOf(mesh).requireOpen().isolated) names.push("");
  const counts = new Map<string, number>();
  for (const { js, store, runtime } of new Set(names.map((name) => entities.servicesOf(name)))) {
    const query = { subjects_filter: `${runtime.subjects.root}.cmd.>` };
    const info = await noneWithoutStream(js.info(store.commands, query)).catch(UNLESS_REFUSED);
    for (const [subject, count] of Object.entries(info?.state.subjects ?? {})) {
      const name = subject.split(".").at(-2)!;
      if (mayRead(name)) counts.set(name, count + (counts.get(name) ?? 0));
    }
  }
  return counts;
}

function surveyCommands(mesh: Mesh, name: string, stored: number, waits: HeldWait[]): Surveyed {
  const { halts } = sessionOf(mesh).requireOpen();
  const held = waits.map(({ command }) => (command ? halts.of(name, command) : undefined));
  const halt = halts.of(name) ?? held.find(Boolean);
  const failed = surveyOf(waits.filter(({ command }) => !command));
  // The stream also keeps the finished commands that have overtaken a postponed one.
  const open = halt || failed.open === 0 ? stored : failed.open;
  const survey = { ...failed, open, hasHost: mesh.agents(name).length > 0 };
  return { kind: "command", name, survey, halt };
}

/** Surveys an owner, such as a follower, of which only the waits that its process states are known. */
function surveyHeld(mesh: Mesh, waits: HeldWait[]): Surveyed {
  const { kind, name } = waits[0]!;
  const halt = waits.some(({ reason }) => reason === "halted")
    ? sessionOf(mesh).requireOpen().halts.ofProcess
    : undefined;
  return { kind, name, survey: surveyOf(waits), halt };
}

async function surveyRuns(mesh: Mesh, contract: Entity, waits: HeldWait[]): Promise<Surveyed[]> {
  const { name } = contract;
  const hasHost = mesh.agents(name).length > 0;
  const halt = sessionOf(mesh).requireOpen().halts.of(name);
  const failed = surveyOf(waits);
  let { open } = failed;
  if (halt || !hasHost)
    for await (const some of await threadsOf(mesh, contract, { unfinished: "due" }))
      open += some.filter(({ state }) => state === "busy").length;
  return [{ kind: "run", name, survey: { ...failed, open, hasHost }, halt }];
}

async function surveyTurns(mesh: Mesh, contract: Entity): Promise<Surveyed[]> {
  const { name } = contract;
  const read = async (query: Partial<ThreadQuery>, most = Infinity) => {
    const all: Turn[] = [];
    for await (const some of await threadsOf(mesh, contract, query)) {
      const own = some.filter(({ thread }) => !isHandoffLock(thread));
      if (all.push(...(await Promise.all(own.map(turnOf)))) >= most) break;
    }
    return all;
  };
  const due = (await read({ unfinished: "due" })).filter(({ isOpen }) => isOpen);
  const since = Date.now() - RECENT.ms;
  const recent = await read({ since, skipsPruned: true }, RECENT.conversations);
  const postponed = surveyOf(due.flatMap(({ wait }) => wait ?? []));
  const failed = surveyOf(recent.flatMap(({ wait, isOpen }) => (wait && !isOpen ? wait : [])));
  const hasHost = mesh.agents(name).length > 0;
  const halt = sessionOf(mesh).requireOpen().halts.of(name);
  const open = hasHost && !halt ? postponed.open : due.length;
  const isPartial = recent.length >= RECENT.conversations;
  return [
    { kind: "turn", name, survey: { ...postponed, open, hasHost }, halt },
    { kind: "failed turn", name, survey: { ...failed, isLate: true, isPartial } },
  ];
}

async function threadsOf(mesh: Mesh, contract: Entity, query: Partial<ThreadQuery>) {
  const indexing = { classify: () => ({ flags: 0 }), usualFlags: 0 };
  return (await mesh.threads(contract).listing({ indexing, flags: 0, ...query })).batches;
}

type Turn = Awaited<ReturnType<typeof turnOf>>;

/** Reads the state of a conversation's last turn from the overview that each write stores. */
async function turnOf(listed: ListedThread) {
  const overview = JSON.parse((await listed.overview()) || "{}");
  const { postponed, failure } = overview as { postponed?: true; failure?: Partial<Wait> };
  return { isOpen: listed.state === "busy" || postponed, wait: failure && waitAfter(failure) };
}
