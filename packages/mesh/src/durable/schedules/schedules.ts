import { isDeepStrictEqual } from "node:util";
import {
  MeshError,
  SCHEDULES_OF,
  cronWarnings,
  didYouMean,
  escapeKey,
  isMeshError,
  isToken,
  quote,
  retrying,
  sleep,
  zoneMisreading,
  currentWork,
  type Work,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { operatorName } from "../../runtime/halts/requests.ts";
import { mayList, mayName, owningTenant } from "../../runtime/handler-context.ts";
import { capabilitiesOf } from "../../runtime/membership/described.ts";
import { problemOf } from "../../base/json-schema-problem.ts";
import { retryUntilDecided } from "../../runtime/retry-until-decided.ts";
import type { Session } from "../../session.ts";
import { assertProtection } from "../../runtime/trust.ts";
import { TERM_MS, type ScheduleElections } from "./elections.ts";
import { agentOf, define, assertTimeField, inputAt } from "./definition.ts";
import { blobOf, dropInputOf } from "./large-input.ts";
import { ScheduleLeader } from "./leader.ts";
import type {
  Definition,
  GraphSchedule,
  Schedule,
  ScheduleRecord,
  ScheduleTimes,
  TaskSchedule,
} from "./schedule.ts";
import { scheduleStatus } from "./status.ts";
import { noted } from "./step.ts";
import { ScheduleStore, keyOf, type Stored } from "./store.ts";
import { inWords, invalid, timeAfter, timesFrom, timingOf } from "./times.ts";
import { ScheduledWork } from "./work.ts";

const SHOWN = 10;
const MAX_NAMES = 100_000; // includes removed schedules, which leave a tombstone
const MAX_TRIES = 50;
const JUST_NOW_MS = 60_000;
const PATIENCE_MS = 10_000;
const PAUSE_MS = 25;

/** Implements `mesh.schedules`. This module is loaded on first use. */
export class Schedules {
  readonly #session: Session;
  readonly #elections: ScheduleElections;
  readonly #store: ScheduleStore;
  readonly #work: ScheduledWork;
  /** The agents for which a warning has been logged that no process fires their schedules. */
  readonly #warned = new Set<string>();

  constructor(session: Session, elections: ScheduleElections) {
    this.#session = session;
    this.#elections = elections;
    this.#store = new ScheduleStore(session.buckets);
    this.#work = new ScheduledWork(session);
  }

  lead(agent: string, term: AbortSignal): Promise<void> {
    return new ScheduleLeader(
      this.#session.requireOpen(),
      this.#store,
      this.#work,
      agent,
      term,
    ).lead();
  }

  preview(times: ScheduleTimes, from: number): number[] {
    const when = timingOf(times ?? {});
    const ambiguity = zoneMisreading(times.timeZone);
    if (ambiguity) throw invalid(ambiguity);
    if ("cron" in when) for (const text of cronWarnings(when)) this.#session.log.warn({}, text);
    if (Number.isNaN(new Date(from).getTime())) throw invalid("from is not a time.");
    return timesFrom(when, timeAfter(when, from), SHOWN);
  }

  async set(name: string, spec: TaskSchedule | GraphSchedule): Promise<Schedule> {
    const definition = define(name, spec);
    // Only warn about an ambiguous time zone: programs set their schedules at every start, and must still start after an upgrade.
    for (const text of "cron" in definition.when ? cronWarnings(definition.when) : [])
      this.#session.log.warn({ schedule: name }, `schedule ${name}: ${text}`);
    if ("agent" in spec && typeof spec.agent === "object")
      assertProtection(this.#session, spec.agent);
    else await this.#assertHosted(definition);
    const work = currentWork();
    const [key, agent] = [keyOf(definition), agentOf(definition)];
    const blob = blobOf(this.#session, definition);
    const kept = { reference: blob?.reference, ...(blob && { input: undefined }) };
    const record = await persistently(async () => {
      await blob?.keep();
      const { now, keys } = await this.#store.open();
      const found = await this.#store.find(`*.${name}`);
      if (found.some((one) => !mayName(work, one.record?.tenant)))
        throw invalid(`Schedule ${name} is not this tenant's. Put the tenant into its name.`);
      const other = found.find((one) => one.record && one.key !== key)?.record;
      if (other)
        throw invalid(
          `Schedule ${name} belongs to ${agentOf(other)}. Remove it first, or use another name.`,
        );
      const stored = found.find((one) => one.key === key) ?? {
        key,
        revision: 0,
        record: undefined,
      };
      if (stored.revision === 0 && keys >= MAX_NAMES) {
        const text = `This mesh has used ${MAX_NAMES} names of schedules. Use one again, or submit a task with \`at\`.`;
        throw new MeshError("LIMIT_EXCEEDED", text);
      }
      const next = { ...redefined(work, stored.record, definition, now), ...kept };
      await this.#session.leases.store.make(); // fail now if the account has no room for the lease store
      await this.#elections.announce(agent);
      await this.#store.replace(stored, next);
      // Delete the schedule's old large input, unless it is the new one, which happens when an earlier try was stored after all.
      if (
        !blob ||
        Buffer.compare(blob.reference, stored.record?.reference ?? new Uint8Array()) !== 0
      )
        await dropInputOf(this.#session, stored.record);
      return next;
    });
    this.#audit("set", record);
    return this.#awaitLeader(record);
  }

  async list(): Promise<Schedule[]> {
    const work = currentWork();
    const records = (await this.#store.all()).flatMap(({ record }) =>
      record && mayList(work, record.tenant) ? record : [],
    );
    if (records.length === 0) return [];
    return this.#standings(
      records.toSorted((a, b) => (a.name < b.name ? -1 : 1)),
      1,
    );
  }

  async get(name: string): Promise<Schedule> {
    return this.#standing((await this.#getOrThrow(name)).record);
  }

  async pause(name: string, by: string | undefined): Promise<Schedule> {
    const who = operatorName(this.#session, by);
    const record = await this.#change(name, (old, at) => ({
      ...old,
      paused: old.paused ?? { by: who, at },
    }));
    this.#audit("pause", record);
    return this.#standing(record);
  }

  async resume(name: string): Promise<Schedule> {
    const record = await this.#change(name, (old, now) => {
      const { when, due = Infinity, paused } = old;
      if (!paused || due > now || "at" in when) return { ...old, paused: undefined };
      return { ...old, paused: undefined, waiting: undefined, due: timeAfter(when, now, due) };
    });
    this.#audit("resume", record);
    return this.#awaitLeader(record);
  }

  async trigger(name: string): Promise<string> {
    const record = await this.#change(name, (old) => old); // a no-op write, so that a refusal comes before any work starts
    const { now: due } = await this.#store.open();
    const id = await this.#work.begin(record, due, currentWork());
    this.#audit("trigger", record);
    await this.#change(name, (old) => noted(old, { due, outcome: "fired", id, manual: true }));
    return id;
  }

  remove(name: string): Promise<boolean> {
    return persistently(async () => {
      const stored = await this.#find(name);
      if (!stored?.record) return false;
      await this.#store.replace(stored, undefined);
      await dropInputOf(this.#session, stored.record);
      this.#audit("remove", stored.record);
      return true;
    });
  }

  /** Checks a schedule against the agent's live hosts, because tasks that no host accepts would pile up unnoticed. */
  async #assertHosted(definition: Definition): Promise<void> {
    const { target } = definition;
    const { directory } = this.#session;
    if ("graph" in target || !directory.has(target.agent)) return;
    const { agent, capability } = target;
    const [host] = directory.candidates(agent, capability);
    if (host) {
      const described = (await capabilitiesOf(this.#session.requireOpen(), host.id))?.[capability];
      if (described?.durable !== false)
        return this.#assertValidInput(definition, described?.input ?? {});
      const text = `${agent}.${capability} cannot be scheduled: declare it \`durable: true\` in the contract.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
    const offered = directory.offeredBy(agent);
    throw new MeshError(
      "NO_CAPABILITY",
      `Agent ${agent} has no capability ${capability}.${didYouMean(capability, offered)}`,
    );
  }

  #assertValidInput(definition: Definition, schema: unknown): void {
    assertTimeField(definition, schema);
    const { name } = definition;
    const input = inputAt(definition, Date.now()) ?? null;
    const problem = problemOf(schema, input);
    if (problem === undefined) return;
    if (input !== null)
      throw invalid(
        `Agent ${agentOf(definition)} would refuse the input of schedule ${name}: ${problem}`,
      );
    // Only warn, because JSON Schema does not say whether the input as a whole is optional.
    this.#session.log.warn(
      { schedule: name },
      `schedule ${name} has no input, so its tasks fail unless that is optional`,
    );
  }

  #change(
    name: string,
    change: (old: ScheduleRecord, now: number) => ScheduleRecord,
  ): Promise<ScheduleRecord> {
    return persistently(async () => {
      const stored = await this.#getOrThrow(name);
      const next = change(stored.record, (await this.#store.open()).now);
      await this.#store.replace(stored, next);
      return next;
    });
  }

  async #find(name: string): Promise<Stored | undefined> {
    const work = currentWork();
    if (!isToken(name) || !(await this.#store.look())) return undefined;
    return (await this.#store.find(`*.${name}`)).find(
      ({ record }) => record && mayName(work, record.tenant),
    );
  }

  async #getOrThrow(name: string): Promise<Stored & { record: ScheduleRecord }> {
    const stored = await this.#find(name);
    if (stored?.record) return { ...stored, record: stored.record };
    throw new MeshError(
      "NO_SCHEDULE",
      `There is no schedule ${quote(name)} in mesh ${this.#session.mesh}.`,
    );
  }

  /** Waits briefly for the hosts to elect a leader, and warns if no process will fire the schedule. */
  async #awaitLeader(record: ScheduleRecord): Promise<Schedule> {
    const { directory, log } = this.#session;
    const agent = agentOf(record);
    const expected = directory.has(agent) || this.#elections.has(agent);
    // Wait a little even without a host, because `plexus schedule serve` does not appear in the directory.
    const untilMs = nowMs() + (expected ? TERM_MS : TERM_MS / 10);
    while (!this.#warned.has(agent) && nowMs() < untilMs && !(await this.#isAttended(agent)))
      await sleep(PAUSE_MS);
    const schedule = await this.#standing(record);
    if (schedule.state !== "unattended") this.#warned.delete(agent);
    else if (!this.#warned.has(agent)) {
      this.#warned.add(agent);
      log.warn({ schedule: record.name }, `schedule ${record.name} is stored. ${schedule.problem}`);
    }
    return schedule;
  }

  async #isAttended(agent: string): Promise<boolean> {
    const { store } = this.#session.leases;
    // Reads of the lease store have a short timeout, and must be retried.
    const [lease, now] = await retryUntilDecided(
      this.#session.requireOpen(),
      () => Promise.all([store.read(escapeKey(SCHEDULES_OF + agent)), store.time()]),
      {
        untilMs: nowMs() + PATIENCE_MS,
        closed: () => this.#session.ended.aborted,
      },
    );
    return lease !== undefined && !lease.removed && now - lease.storedAt < 2 * TERM_MS;
  }

  async #standing(record: ScheduleRecord): Promise<Schedule> {
    return (await this.#standings([record], SHOWN))[0]!;
  }

  async #standings(records: readonly ScheduleRecord[], count: number): Promise<Schedule[]> {
    const { now } = await this.#store.open();
    const { directory, trust } = this.#session;
    const live = Array.from(directory.peers(), ({ info }) => info);
    const asked = [...new Set(records.map(agentOf))].map(async (agent) => {
      return [
        agent,
        { now, live, secured: Boolean(trust), attended: await this.#isAttended(agent) },
      ] as const;
    });
    const around = new Map(await Promise.all(asked));
    return records.map((record) => scheduleStatus(record, around.get(agentOf(record))!, count));
  }

  #audit(verb: string, schedule: Definition): void {
    const details = { agent: agentOf(schedule), when: inWords(schedule.when) };
    this.#session.audit?.record({
      action: `schedule.${verb}`,
      target: schedule.name,
      details,
    });
  }
}

/**
 * Applies new settings to a stored schedule. Keeps its pause, its history and, if the timing is unchanged, its next firing time, because a
 * program may set the schedule again at every start.
 */
function redefined(
  work: Work,
  old: ScheduleRecord | undefined,
  definition: Definition,
  now: number,
): ScheduleRecord {
  const { when } = definition;
  const tenant = old ? (old.tenant ?? work.tenant) : owningTenant(work);
  const record = { fired: 0, history: [], ...old, ...definition, tenant };
  if (isDeepStrictEqual(old?.when, when)) return record;
  const due = timeAfter(when, "at" in when ? now - JUST_NOW_MS : now);
  if (due !== undefined) return { ...record, due, waiting: undefined };
  const why =
    "at" in when
      ? `${new Date(when.at).toISOString()} has passed`
      : `no future day matches ${inWords(when)}`;
  throw invalid(`Schedule ${definition.name} would never fire: ${why}.`);
}

/** Retries a read-modify-write, with a random back-off, while it conflicts with other processes. */
async function persistently<T>(attempt: () => Promise<T>): Promise<T> {
  return retrying(attempt, {
    when: (error) => isMeshError(error, "CONFLICT"),
    attempts: MAX_TRIES,
    pause: (tries) => sleep(Math.random() * PAUSE_MS * tries),
  });
}
