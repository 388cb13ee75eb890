import { ERROR_CODES, isHandoffLock, mapConcurrently } from "@plexus/core";
import type { Entity, ErrorCode, WorkFailure } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import type { ListedThread, ThreadQuery } from "../durable/threads/listing.ts";
import type { Mesh } from "../mesh.ts";
import { LATE, reasonAfter } from "../observation/monitor/wait-reasons.ts";
import type { Share, Survey, WorkSource } from "../observation/monitor/wait-reasons.ts";
import type { Halt } from "../runtime/halts.ts";
import { sessionOf } from "../session-of.ts";
import { noneWithoutStream } from "../transport/jetstream/error.ts";

type Surveyed = WorkSource & { readonly survey: Survey; readonly halt?: Halt | undefined };

/** Failed turns are looked for in this many conversations that were written within this time. */
const RECENT = { conversations: 100, ms: 15 * 60_000 };
const AT_ONCE = 8;
const UNLESS_REFUSED = ignoring("UNAUTHORIZED", "UNTRUSTED", "INVALID_CONTRACT", "KEY_MISSING");
const ORDINARY = { running: 0, rest: "slow handler" } as const;

/** Surveys the stored commands of entities and the turns of assistants, as far as this role may read them. */
export async function surveyPartitions(mesh: Mesh): Promise<Surveyed[]> {
  const { QuestionReader } = await import("../durable/questions/reader.ts");
  const reader = new QuestionReader(sessionOf(mesh), mesh);
  const mayRead = (name: string) => reader.mayRead(`agent:${name}`);
  const assistants = ((await reader.askers.all().catch(UNLESS_REFUSED)) ?? []).filter(
    ({ kind, contract }) => kind === "assistant" && mayRead(contract.name),
  );
  const turns = await mapConcurrently(assistants, AT_ONCE, ({ contract }) =>
    surveyTurns(mesh, contract).catch(UNLESS_REFUSED),
  );
  const stored = await storedCommands(mesh, mayRead);
  const commands = await mapConcurrently([...stored], AT_ONCE, (one) =>
    surveyCommands(mesh, ...one),
  );
  return [...turns.flatMap((some) => some ?? []), ...commands];
}

const isLong = ({ since = Infinity }: WorkFailure) => Date.now() - since > LATE.ms;

/** Describes a failure by its code alone, because its message may quote a person. */
function shareOf(failure: WorkFailure, count = 1): Share {
  const { code } = failure;
  const error = { code, message: ERROR_CODES[code as ErrorCode]?.meaning ?? code };
  return { reason: reasonAfter(failure), count, error };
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

async function surveyCommands(mesh: Mesh, name: string, stored: number): Promise<Surveyed> {
  const { halts } = sessionOf(mesh).requireOpen();
  const hosts = mesh.agents(name);
  const reports = await mapConcurrently(hosts, AT_ONCE, ({ instance }) =>
    mesh.agents.inspect(instance).catch(ignoring("NO_AGENT", "TIMEOUT", "UNAUTHORIZED")),
  );
  const waits = reports.flatMap((report) => report?.commandWaits ?? []);
  const failures = waits.filter((one) => "code" in one);
  const stated = failures.map((one) => shareOf(one, one.count));
  const held = waits.map((one) => ("halted" in one ? halts.of(name, one.halted) : undefined));
  const halt = halts.of(name) ?? held.find(Boolean);
  // The stream also keeps the finished commands that have overtaken a postponed one.
  const postponed = stated.reduce((all, { count }) => all + count, 0);
  const open = halt || postponed === 0 ? stored : postponed;
  const survey = {
    ...ORDINARY,
    open,
    stated,
    isLate: failures.some(isLong),
    hasHost: hosts.length > 0,
  };
  return { kind: "command", name, survey, halt };
}

async function surveyTurns(mesh: Mesh, contract: Entity): Promise<Surveyed[]> {
  const { name } = contract;
  const read = async (query: Partial<ThreadQuery>, most = Infinity) => {
    const indexing = { classify: () => ({ flags: 0 }), usualFlags: 0 };
    const { batches } = await mesh.threads(contract).listing({ indexing, flags: 0, ...query });
    const all: Turn[] = [];
    for await (const some of batches) {
      const own = some.filter(({ thread }) => !isHandoffLock(thread));
      if (all.push(...(await Promise.all(own.map(turnOf)))) >= most) break;
    }
    return all;
  };
  const due = (await read({ unfinished: "due" })).filter(({ isOpen }) => isOpen);
  const since = Date.now() - RECENT.ms;
  const recent = await read({ since, skipsPruned: true }, RECENT.conversations);
  const failures = due.flatMap(({ failure }) => failure ?? []);
  const stated = failures.map((one) => shareOf(one));
  const failed = recent.flatMap(({ failure, isOpen }) =>
    failure && !isOpen ? shareOf(failure) : [],
  );
  const hasHost = mesh.agents(name).length > 0;
  const halt = sessionOf(mesh).requireOpen().halts.of(name);
  const running = hasHost && !halt ? due.length - stated.length : 0;
  const open = {
    ...ORDINARY,
    open: due.length - running,
    stated,
    hasHost,
    isLate: failures.some(isLong),
  };
  const isPartial = recent.length >= RECENT.conversations;
  const ended = { ...ORDINARY, open: 0, stated: failed, hasHost: true, isLate: true, isPartial };
  return [
    { kind: "turn", name, survey: open, halt },
    { kind: "failed turn", name, survey: ended },
  ];
}

type Turn = Awaited<ReturnType<typeof turnOf>>;

/** Reads the state of a conversation's last turn from the overview that each write stores. */
async function turnOf(listed: ListedThread) {
  const overview = JSON.parse((await listed.overview()) || "{}");
  const { postponed, failure } = overview as { postponed?: true; failure?: WorkFailure };
  return { isOpen: listed.state === "busy" || postponed, failure };
}
