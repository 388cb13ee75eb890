import { MeshError, ignoring, toMeshError, toMs, type Entity } from "@plexus/core";
import { validateKey } from "../base/key.ts";
import { Askers } from "../durable/questions/askers.ts";
import type { Session } from "../session.ts";
import { pruneAudit } from "./audit.ts";
import { pruneBudgets } from "./budgets.ts";
import { pruneContents } from "./contents.ts";
import { pruneJournal } from "./journals.ts";
import { pruneLocks } from "./locks.ts";
import { checkNames } from "./names.ts";
import { Pass, type Tally } from "./pass.ts";
import {
  ageOf,
  checkRetention,
  type PruneOptions,
  type PruneReport,
  type PrunedPlace,
  type Retention,
} from "./policy.ts";
import { isTaskStream, limitAge, taskStreams } from "./tasks.ts";
import { ThreadEraser } from "./threads.ts";
import { ageOfTopic, pruneTopic } from "./topics.ts";
import { streamNames, unlisted } from "./unlisted.ts";

type Job = readonly [kind: keyof Retention, name: string, work: (tally: Tally) => Promise<void>];

const MAX_LETTERS = 10_000; // the limit of one list

async function noLeader(tally: Tally): Promise<void> {
  tally.problem = "The stream had no leader. Run plexus doctor, and prune again.";
}

/** Implements `mesh.prune`. A failure in one store is reported, and does not stop the others from being pruned. */
export async function prune(
  session: Session,
  policy: Retention,
  options: PruneOptions,
): Promise<PruneReport> {
  checkRetention(policy);
  const { dryRun = false, once = false, signal: _, ...others } = options;
  if (typeof dryRun !== "boolean" || typeof once !== "boolean" || Object.keys(others).length > 0) {
    throw new MeshError(
      "INVALID_INPUT",
      "prune: its options are dryRun and once, true or false, and signal.",
    );
  }
  using pass = new Pass(session, "prune", options);
  await session.registry.ensureExists();
  const places: PrunedPlace[] = [];
  for await (const [kind, name, work] of jobsOf(pass, policy)) {
    const tally: Tally = { deleted: 0, bytes: 0 };
    try {
      await work(tally);
    } catch (error) {
      pass.throwIfCanceled();
      tally.problem = toMeshError(error).message;
    } finally {
      const { deleted } = tally;
      const entry = { action: "prune", target: name, details: { kind, deleted } };
      if (deleted > 0 && !dryRun) session.audit?.record(entry);
    }
    places.push({ kind, name, ...tally, bytes: Math.round(tally.bytes) });
  }
  return { dryRun, places };
}

/** Deletes one thread whose run has ended, and the dead letters of its runs. Returns false if the thread does not exist. */
export async function deleteThread(
  session: Session,
  contract: Entity,
  thread: string,
): Promise<boolean> {
  validateKey(thread);
  using pass = new Pass(session, "workflow.delete", {});
  await session.registry.ensureExists();
  const deleted = await new ThreadEraser(pass, contract, { deleted: 0, bytes: 0 }).delete(thread);
  if (deleted) session.audit?.record({ action: "workflow.delete", target: contract.name });
  const { deadLetters } = session.tasks;
  const letters = await deadLetters
    .list({ agent: contract.name, capability: "run", limit: MAX_LETTERS })
    .catch(ignoring("UNAUTHORIZED"));
  for (const { id, about } of letters ?? [])
    if (about === `thread ${thread}`) await deadLetters.discard(id).catch(ignoring("NO_TASK"));
  return deleted;
}

/** Yields the prune jobs. Jobs that need no free space come first, so that they make room for the others in a full store. */
async function* jobsOf(pass: Pass, policy: Retention): AsyncGenerator<Job> {
  const { session } = pass;
  const askers = (policy.threads ?? policy.conversations) ? await new Askers(session).all() : [];
  const isListing = policy.journals ?? policy.topics ?? policy.results ?? policy.deadLetters;
  const streams = isListing ? await streamNames(pass) : [];
  const listing = { skipSilent: true }; // `streams` has the silent ones, which are reported below
  const journals = policy.journals ? await session.journals.services.store.list(listing) : [];
  const topics = policy.topics ? await session.topics.list(listing) : [];
  const names = {
    threads: askers.filter(({ kind }) => kind === "graph").map(({ name }) => name),
    conversations: askers.filter(({ kind }) => kind === "assistant").map(({ name }) => name),
    journals: journals.map(({ journal }) => journal),
    topics: topics.map(({ topic }) => topic),
  };
  for (const warning of checkNames(policy, names)) session.log.warn({}, warning);
  for (const kind of ["topics", "journals"] as const) {
    const { store } = session[kind].services;
    for (const stream of unlisted(streams, store, names[kind], policy[kind]))
      yield [kind, stream, noLeader];
  }
  for (const info of topics) {
    const ageMs = ageOfTopic(policy.topics, info);
    if (ageMs !== undefined)
      yield ["topics", info.topic, (tally) => pruneTopic(pass, info, ageMs, tally)];
  }
  for (const kind of ["results", "deadLetters"] as const) {
    const age = policy[kind];
    if (age === undefined) continue;
    const listed = await taskStreams(pass, kind);
    for (const stream of listed)
      yield [kind, stream, (tally) => limitAge(pass, stream, toMs(age), tally)];
    for (const stream of streams)
      if (isTaskStream(session.mesh, kind, stream) && !listed.includes(stream))
        yield [kind, stream, noLeader];
  }
  for (const { kind: of, name, contract } of askers) {
    const kind = of === "graph" ? "threads" : "conversations";
    const ageMs = ageOf(policy[kind], name);
    if (ageMs !== undefined)
      yield [kind, name, (tally) => new ThreadEraser(pass, contract, tally).prune(ageMs)];
  }
  const { contents, audit, budgets, locks } = policy;
  if (contents) yield ["contents", "workspaces", (one) => pruneContents(pass, toMs(contents), one)];
  for (const { journal } of journals) {
    const ageMs = ageOf(policy.journals, journal);
    if (ageMs !== undefined)
      yield ["journals", journal, (tally) => pruneJournal(pass, journal, ageMs, tally)];
  }
  if (audit) yield ["audit", "trail", (tally) => pruneAudit(pass, toMs(audit), tally)];
  if (locks) yield ["locks", "names", (tally) => pruneLocks(pass, toMs(locks), tally)];
  if (budgets) yield ["budgets", "models", (tally) => pruneBudgets(pass, toMs(budgets), tally)];
}
