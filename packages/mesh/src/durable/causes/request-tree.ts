import { DEFAULT_TENANT, lineageOf, mapConcurrently } from "@plexus/core";
import { editedTaskId, givenEventId } from "../../base/event-task-id.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import { EXTERNAL_ID, SOURCE, causeOf } from "../../messaging/topics/event-labels.ts";
import { eventSubject, generatedId } from "../../messaging/topics/read-stored.ts";
import type { Expense } from "../../runtime/message-chains.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import { isBeyondStops } from "../listeners/task-lineage.ts";
import { TaskLedger } from "../../runtime/sends/task-ledger.ts";
import { effectsOf } from "../tasks/search/task-causes.ts";
import { LEFT_OUT } from "./find-events.ts";
import type { RequestRecords, StoredEvent } from "./request-records.ts";
import type { RequestStart, RequestStep } from "./request-step.ts";
import { contentsOf, latestLedgerOf, ledgerOf, sendsOf, type StoredTask } from "./stored-task.ts";
import type { Place } from "./task-ids.ts";
import { tenantOfTask } from "../tasks/placement.ts";

/** How to read the neighbors of a step. `up` links the step, and returns the next one to follow. */
interface Links {
  up(): Promise<RequestStep | undefined>;
  down(): Promise<void>;
}

const AT_ONCE = 16;

/**
 * Builds the tree of a request from stored links. An event's label names the task that has published
 * it, a task names its event and has a ledger of its sends, and a listener's task id is derived.
 */
export class RequestTree {
  readonly #records: RequestRecords;
  readonly #most: number;
  readonly #steps = new Map<string, RequestStep>();
  readonly #links = new Map<RequestStep, Links>();
  readonly #unexplored: RequestStep[] = [];
  /** The expenses of each first event, and of each task that no event has led to. */
  readonly #expenses = new Map<RequestStep, Expense[]>();

  /** @param most the number of tasks and events after which the reading stops */
  constructor(records: RequestRecords, most: number) {
    this.#records = records;
    this.#most = most;
  }

  /** Returns the step of `start`, linked to all others. */
  async read(start: RequestStart, signal?: AbortSignal): Promise<RequestStep | undefined> {
    const focus = await this.#start(start);
    let top = focus;
    while (top && this.#steps.size < this.#most / 2) {
      signal?.throwIfAborted();
      top = await this.#links.get(top)?.up();
    }
    while (this.#unexplored.length > 0 && this.#steps.size < this.#most) {
      signal?.throwIfAborted();
      await Promise.all(
        this.#unexplored.splice(0, AT_ONCE).map((one) => this.#links.get(one)!.down()),
      );
    }
    if (top || this.#unexplored.length > 0)
      this.#records.missing.add(
        `Only the nearest ${this.#steps.size} tasks and events were read and added up.`,
      );
    await this.#addExpenses();
    return focus;
  }

  /** Adds the model calls that no task of the tree has in its ledger, below their payer or first event. */
  async #addExpenses(): Promise<void> {
    const firsts = new Map<string, RequestStep>();
    for (const step of this.#steps.values())
      if (step.cascade && !followsEvent(step)) firsts.set(step.cascade, step);
    await mapConcurrently([...firsts], AT_ONCE, async ([cascade, first]) => {
      this.#expenses.set(first, await this.#records.expenses(cascade));
    });
    const counted = new Set<string>(); // a payer and a cascade may both have an expense
    for (const [owner, all] of this.#expenses) {
      const others = all.filter(
        ({ id, task = "" }) => !counted.has(id) && !this.#steps.get(task)?.ledger,
      );
      for (const { id } of others) counted.add(id);
      for (const [name, own] of Map.groupBy(others, (one) => one.name)) {
        const ledger = new TaskLedger();
        for (const { nanoUsd, unpriced } of own) ledger.charge(nanoUsd, unpriced);
        link(owner, { kind: "models", name, ledger: ledger.state, children: [] });
      }
    }
  }

  async #start(start: RequestStart): Promise<RequestStep | undefined> {
    if ("task" in start) {
      const task = await this.#records.task(start.task, start.agent);
      return task && this.#task(task);
    }
    const event = await this.#records.event(start.topic, start.sequence);
    return event && this.#event(event);
  }

  #add(fields: Omit<RequestStep, "children"> & { id: string }, links: Links): RequestStep {
    return this.#steps.getOrInsertComputed(fields.id, () => {
      const step = { ...fields, children: [] };
      this.#links.set(step, links);
      this.#unexplored.push(step);
      return step;
    });
  }

  #event(event: StoredEvent): RequestStep {
    const { topic, envelope } = event;
    const subject = eventSubject(topic, event.subject);
    const step: RequestStep = this.#add(
      {
        kind: "event",
        id: `${topic.name}#${event.sequence}`,
        name: topic.durable!.partitions > 1 ? subject.replace(/\.p\d+$/, "") : subject,
        eventId: event.header(EXTERNAL_ID) ?? event.eventId,
        from: event.header(SOURCE) ?? envelope?.sender,
        at: event.storedAt,
        cascade: event.cascade,
        isBeyondStops: isBeyondStops(envelope?.lineage),
        input: ifReadable(() => envelope?.value),
      },
      { up: () => this.#publisher(step, event), down: () => this.#handlers(step, event) },
    );
    return step;
  }

  #task(task: StoredTask): RequestStep {
    const { id, agent, capability, state, attempt, endedAt, handles, error, waitsFor } =
      task.status;
    const why = error ?? waitsFor;
    const step: RequestStep = this.#add(
      {
        kind: "task",
        id,
        name: `${agent}.${capability}`,
        state: state === "submitted" ? "unfinished" : state, // only its host knows whether it runs
        reason: why && `${why.code}: ${why.message}`,
        at: endedAt,
        attempt,
        group: handles?.ids?.filter((_, at) => !handles.stopped?.includes(at)),
        ledger: ledgerOf(task),
        shards: () => this.#records.shards(task),
        isBeyondStops:
          !task.isResult &&
          isBeyondStops(ifReadable(() => readEnvelope(task.message.data).lineage)),
        details: () => this.#details(step, task),
      },
      {
        up: () =>
          handles ? this.#handled(step, handles, step.group) : this.#submitter(step, task.parent),
        down: () => this.#sends(step, task),
      },
    );
    return step;
  }

  /** The step of a task that another record names, even if its own records cannot be read. */
  async #namedTask(id: string, name: string, handles?: Place): Promise<RequestStep> {
    const [agent = ""] = name.split(".");
    const task = await this.#records.task(id, agent);
    if (task) return this.#task(task);
    const state = this.#records.unreadable.has(`agent ${agent}`) ? "unreadable" : "expired";
    const up = async () => handles && this.#handled(step, handles);
    const step: RequestStep = this.#add({ kind: "task", id, name, state }, { up, async down() {} });
    return step;
  }

  async #handled(
    step: RequestStep,
    place: Place,
    group?: readonly string[],
  ): Promise<RequestStep | undefined> {
    let event = await this.#records.handledBy(step.name, place);
    if (event && group?.includes(event.eventId) === false)
      [event] = await this.#members(event, group);
    return event && link(this.#event(event), step);
  }

  async #submitter(step: RequestStep, id: string | undefined): Promise<RequestStep | undefined> {
    if (id === undefined) return undefined;
    const task = await this.#records.task(id, undefined);
    if (task) return link(this.#task(task), step);
    this.#records.missing.add(
      `${step.name} comes from message ${id}: a call, a subscription's event, or a task that cannot be read any more.`,
    );
    return undefined;
  }

  async #publisher(step: RequestStep, event: StoredEvent): Promise<RequestStep | undefined> {
    const cause = causeOf(event);
    if (cause === undefined) return this.#submitter(step, event.envelope?.parents?.[0]);
    const { task, name, handles } = cause;
    if (name.includes(".")) return link(await this.#namedTask(task, name, handles), step);
    const caller = await this.#records.task(task, undefined);
    if (caller === undefined) return this.#submitter(step, task);
    const above = this.#task(caller);
    return link(calledBy(above, name), step) && above;
  }

  async #handlers(step: RequestStep, event: StoredEvent): Promise<void> {
    const { cascade, payer } = lineageOf({ lineage: event.envelope?.lineage ?? 0 });
    for (const name of await this.#records.subscriptions(event)) {
      link(step, { kind: "subscription", name, children: [] });
      if (!cascade && !payer)
        this.#records.missing.add(
          `${name}: no listener has led to its event, so its cost is not measured.`,
        );
    }
    for (const listener of await this.#records.listeners()) {
      if (listener.topic !== event.topic.name) continue;
      const name = `${listener.agent}.${listener.capability}`;
      const found = await this.#records.handling(listener, event);
      if (Array.isArray(found)) {
        for (const one of found) {
          const { ids = [], stopped } = one.status.handles ?? {};
          const task: RequestStep = stopped?.includes(ids.indexOf(event.eventId))
            ? { kind: "task", name, state: "skipped", reason: LEFT_OUT, children: [] }
            : this.#task(one);
          if (!link(step, task) && task.parent !== step)
            step.reason = `${name} has handled it in a group that is shown with another event.`;
        }
        continue;
      }
      if (found?.outcome === "unknown") await this.#expiredHandler(step, event, name);
      if (!step.children.some((one) => one.name === name)) {
        const { outcome: state = "unreadable", reason } = found ?? {};
        link(step, { kind: "task", name, state, reason, children: [] });
      }
    }
  }

  /** Finds a listener's expired task through the labels of the events that it has published. */
  async #expiredHandler(step: RequestStep, { sequence, storedAt }: Place, listener: string) {
    const events = await this.#records.publishedAfter(
      storedAt,
      ({ name, handles }) =>
        name === listener && handles?.sequence === sequence && handles.storedAt === storedAt,
    );
    for (const event of events) {
      const task = await this.#publisher(this.#event(event), event);
      if (task) link(step, task);
    }
  }

  async #sends(step: RequestStep, task: StoredTask): Promise<void> {
    const records = this.#records;
    const { id, agent, state, endedAt, handles } = task.status;
    if (endedAt === undefined || state === "canceled" || step.ledger?.entries) {
      step.ledger =
        (await records.read(`The effects of ${agent}`, () => latestLedgerOf(task))) ?? step.ledger;
    } else if (handles && !step.ledger)
      records.missing.add(
        `A host of an earlier release has run ${step.name}, and has recorded neither its cost nor what it has sent.`,
      );
    const { published = [], sent = [], entries = 0, calledAt } = step.ledger ?? {};
    if (entries > published.length + sent.length)
      records.missing.add(`${step.name} has sent more than its records can list.`);
    for (const entry of published) {
      for (const event of await records.publishedBy(id, entry, this.#most))
        link(step, this.#event(event));
      if (records.unreadable.has(entry[0]))
        link(step, { kind: "event", name: entry[0], state: "unreadable", children: [] });
    }
    const children = await mapConcurrently(sent, AT_ONCE, async ([, name, child]) =>
      child ? this.#namedTask(child, name) : calledBy(step, name),
    );
    for (const child of children) link(step, child);
    if (!handles && !followsEvent(step)) this.#expenses.set(step, await records.expensesOf(task));
    if (calledAt === undefined) return;
    if (await records.hasSwept(task, calledAt))
      records.missing.add(`${step.name}: the cost of its commands, runs and calls has expired.`);
    for (const event of await records.publishedAfter(calledAt, (cause) => cause.task === id))
      link(calledBy(step, causeOf(event)!.name), this.#event(event));
  }

  async #details(step: RequestStep, task: StoredTask) {
    const records = this.#records;
    const { id, agent, handles } = task.status;
    const what = `The effects of ${agent}`;
    const effects = (await records.read(what, () => effectsOf(task.services, agent, id))) ?? [];
    const { history, input } = await contentsOf(task);
    step.input ??= input;
    if (id === editedTaskId(task.parent ?? "")) step.reason ??= "a retry with an edited input";
    else if (handles) step.input ??= await this.#inputOf(step, handles);
    const sends = (step.ledger?.sent && (await records.read(what, () => sendsOf(task)))) ?? [];
    for (const child of step.children) {
      const own = sends.filter(({ name }) => name === child.name);
      if (child.kind === "task") child.input ??= sends.find((one) => one.id === child.id)?.input;
      else if (child.kind === "command" && own.length > 0)
        child.input = own.map((one) => ({ key: one.key, input: one.input }));
    }
    return { effects, history: [...history] };
  }

  async #inputOf({ name, group, parent }: RequestStep, place: Place): Promise<unknown> {
    if (group === undefined) return parent?.input;
    const first = await this.#records.handledBy(name, place);
    if (first === undefined) return undefined;
    const events = await this.#members(first, group);
    if (events.length < group.length)
      this.#records.missing.add(`The input of ${name} shows only the first events of its group.`);
    return events.map(({ envelope }) => envelope?.value);
  }

  async #members(first: StoredEvent, group: readonly string[]): Promise<StoredEvent[]> {
    const { topic, sequence } = first;
    const events = await this.#records.nearby(topic.name, sequence, (head) =>
      group.includes(givenEventId(head.header("Nats-Msg-Id")) ?? generatedId(topic, head)),
    );
    // An event of another tenant may have the id of a member.
    return events.filter((one) => tenantOf(one) === tenantOf(first));
  }
}

function tenantOf({ envelope }: StoredEvent): string | undefined {
  return envelope && tenantOfTask(envelope, DEFAULT_TENANT);
}

function followsEvent({ parent }: RequestStep): boolean {
  return parent !== undefined && (parent.kind === "event" || followsEvent(parent));
}

/** Adds a child and returns the parent, unless the child has a parent or a cycle would result. */
function link(parent: RequestStep, child: RequestStep): RequestStep | undefined {
  if (child.parent) return undefined;
  for (let above: RequestStep | undefined = parent; above; above = above.parent)
    if (above === child) return undefined;
  child.parent = parent;
  parent.children.push(child);
  return parent;
}

/** The step of a task's command or call, or else the task. @param target an agent, or `agent.name` */
function calledBy(task: RequestStep, target: string): RequestStep {
  const entry = task.ledger?.sent?.find(
    ([kind, name]) => kind !== "task" && `${name}.`.startsWith(`${target}.`),
  );
  if (entry === undefined) return task;
  const [kind, name] = entry;
  const known = task.children.find((one) => one.kind === kind && one.name === name);
  const step = known ?? { kind, name, children: [] };
  link(task, step);
  return step;
}
