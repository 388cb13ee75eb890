import {
  DEFAULT_TENANT,
  MeshError,
  KINDS,
  PRIORITIES,
  belowKey,
  encodeChecked,
  fingerprint,
  hasCountedCalls,
  keyBucket,
  isMeshError,
  outgoingTrace,
  resolveDurability,
  resolveRetry,
  toMs,
  type Agent,
  typeWithUnknownFields,
  type EnvelopeFields,
  validate,
  type Work,
} from "@plexus/core";
import { nowMs, nowUs } from "../../base/clock.ts";
import type { Peer } from "../../runtime/directory.ts";
import {
  currentOfKey,
  assertSameInput,
  keyedId,
  tenantsId,
  inputHeader,
  isForeign,
  hasOwnTask,
  type Redirection,
} from "./keyed-task.ts";
import { leavesWaitOpen } from "./retry.ts";
import { keptResult, waitersOf } from "./kept-results.ts";
import { brokerTime } from "../../transport/jetstream/broker-time.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { laneTenant, largeLane } from "../../transport/tasks/task-lane.ts";
import { newId } from "../../runtime/runtime.ts";
import {
  INPUT,
  KEYED,
  ON_BEHALF_OF,
  RECHECK,
  RETRY,
  START,
  deadlineHeader,
  UNATTENDED,
  BY_PARENT,
  finalState,
  readResult,
} from "./message.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import { OWN_LANE, TaskPlacement } from "./placement.ts";
import type { TaskServices } from "./services.ts";
import { StalledHosts } from "./stalled.ts";
import type { Cancellation } from "./cancellation.ts";
import { announceQueued, openLane } from "./open-lane.ts";
import {
  childLink,
  parentsOf,
  parentIds,
  detach,
  linkToRun,
  otherCascade,
  share,
} from "./cancel-links.ts";
import { TaskWatch } from "./watch.ts";
import { Unhosted } from "./unhosted.ts";
import { Handle, type HandleOwner } from "./handle.ts";
import { outsideSchema } from "../../base/schema-issues.ts";
import { assertSameIsolation } from "../../runtime/isolation.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import { dropInputUnless, taskWithInput, noHostForLarge } from "./large-values.ts";
import {
  aboutToken,
  dueAt,
  durableCapability,
  startOf,
  type Asked,
  type SubmitOptions,
} from "./submit-options.ts";

const SUBMIT_TIMEOUT_MS = 30_000;
const ANY = "*";

/** Validates tasks, stores them in the broker, and creates their handles. */
export class TaskSubmitter implements HandleOwner {
  readonly services: TaskServices;
  readonly #placement: TaskPlacement;
  readonly watch: TaskWatch;
  readonly stalled: StalledHosts;
  readonly cancellation: Cancellation;
  readonly #unhosted: Unhosted;

  constructor(services: TaskServices, cancellation: Cancellation) {
    this.cancellation = cancellation;
    this.services = services;
    this.stalled = new StalledHosts(services.runtime);
    this.#placement = new TaskPlacement(services.runtime);
    this.watch = new TaskWatch(services, this.stalled, (id, result) =>
      this.#placement.remove(id, result),
    );
    this.#unhosted = new Unhosted(services);
  }

  close(): void {
    this.#unhosted.close();
    this.#placement.close();
    this.watch.close();
  }

  /**
   * Resolves once the task is stored.
   * @param wanted the original request, if Plexus chose the agent. Equal keys are then one task, whichever agent has it.
   */
  async submit(
    work: Work,
    contract: Agent,
    name: string,
    input: unknown,
    options: SubmitOptions,
    wanted?: Asked,
    { successor, hasOwnId = false }: Redirection = {},
  ): Promise<Handle> {
    const capability = durableCapability(contract, name);
    const { services } = this;
    const { runtime, store } = services;
    const { subjects } = runtime;
    const untilMs = nowMs() + toMs(options.timeout ?? SUBMIT_TIMEOUT_MS);
    const due = dueAt(options);
    const delayMs = due === undefined ? 0 : Math.max(0, due - Date.now());
    const lineage = runtime.chains.inherit(work, contract.name, name, 0, {
      detached: options.detached,
      budget: options.budget,
      tenant: options.tenant,
      delayMs,
      isTask: true,
    });
    let made: unknown;
    let clear = encodeChecked(input, (given) => {
      const parsed = validate(capability.input, given);
      made = parsed.data;
      if (!parsed.success) throw outsideSchema(`${contract.name}.${name}`, parsed.error);
    });
    const { key, priority = "normal", tenant = DEFAULT_TENANT, anyInput = false } = options;
    if (!Object.hasOwn(PRIORITIES, priority)) {
      throw new MeshError(
        "INVALID_INPUT",
        `There is no priority ${priority as string}; use high, normal or low.`,
      );
    }
    if (options.retry !== undefined) resolveRetry(options.retry);
    if (![undefined, "keep", "anew"].includes(options.ifCanceled)) {
      throw new MeshError("INVALID_INPUT", 'ifCanceled is "keep" or "anew".');
    }
    if (key === undefined && options.detached !== true) work.execution?.noteUnrecorded();
    const whose = wanted ? ANY : contract.name;
    const owner = options.tenant ?? work.tenant ?? DEFAULT_TENANT;
    const plainId =
      key === undefined
        ? (options.ownId?.id ?? newId())
        : keyedId(whose, wanted?.capability ?? name, key);
    const firstId = hasOwnId ? tenantsId(plainId, owner) : plainId;
    const id = successor ?? firstId;
    const contentType = options.contentType ?? typeWithUnknownFields(capability.input, input);
    let personal: PersonalKey | undefined;
    if (options.about !== undefined) {
      clear = Uint8Array.from(clear); // copy, because the encoder reuses its buffer on the next call
      const token = aboutToken(contract, options.about);
      const bucket = keyBucket("agent", contract.name);
      personal = await runtime.personalKeys.ensure(bucket, token, { untilMs });
    }
    const task = { id, name: `${contract.name}.${name}`, key: personal };
    if (key !== undefined && typeof lineage === "object") clear = Uint8Array.from(clear); // as above
    const content = { contentType, lineage: key === undefined ? lineage : belowKey(lineage, id) };
    const { bytes, blob } = taskWithInput(services, task, clear, (payload) =>
      this.#taskBytes(work, contract.name, name, id, { ...content, payload }, options),
    );
    /** @param found the key's existing task, or undefined if this call has stored the task */
    const submitted = (found?: { id: string; result?: StoredMessage | undefined }) => {
      runtime.audit?.record({
        action: "task.submit",
        target: `${contract.name}.${name}`,
        outcome: found ? "DUPLICATE" : "ok",
        details: { id: found?.id ?? id },
      });
      work.task?.ledger?.sent("task", task.name, found?.id ?? id);
      const keyed =
        key === undefined ? undefined : { id: firstId, input: inputHeader(print, owner) };
      const handle = new Handle(this, found?.id ?? id, !found, capability, !keyed, keyed);
      if (found) handle.found = found.result ? finalState(readResult(found.result)) : "open";
      handle.asChild(work, false);
      return handle;
    };
    const given = wanted ? ([wanted.input, wanted.input] as const) : ([input, made] as const);
    const plain = key === undefined || anyInput ? undefined : fingerprint(...given);
    // HMAC the input's fingerprint, because a plain hash would let someone test guesses of the input after the person is forgotten.
    const print = personal ? plain?.replaceAll(/[^.]+/g, (part) => personal.digest(part)) : plain;
    const assertSameTerms = (found: StoredMessage, its = id): void => {
      if (key === undefined || print === undefined) return;
      assertSameInput(found, { id: its, name: `${contract.name}.${name}`, key }, print);
    };

    if (runtime.domains.split) throw runtime.domains.split;
    // Check the isolation setting against one host only, because the hosts already agree with each other.
    assertSameIsolation(
      runtime,
      contract.name,
      runtime.directory.candidates(contract.name, name).slice(0, 1),
    );
    // An earlier execution of the handler has paid for a task that it has submitted with this key.
    const isRepeat = work.repeat !== undefined;
    const mayBePaid = key !== undefined && isRepeat && hasCountedCalls(lineage);
    const find = () => services.retryUntilDecided(() => store.find(id), { untilMs });
    const isRedirected = id !== plainId;
    const isPaid = isRedirected || (mayBePaid && (await find()) !== undefined);
    const charged = !isPaid && runtime.chains.charge(work, lineage);
    if (charged) await charged;
    await services.retryUntilDecided(() => store.open(), { untilMs });
    const findResult = async () => {
      const result = await services.retryUntilDecided(() => store.result(id), { untilMs });
      return result ? { id, result } : keptResult(services, id, waitersOf(work));
    };
    const redirect = (to: Redirection) =>
      this.submit(work, contract, name, input, options, wanted, { hasOwnId, ...to });
    const isTaken = (found: Parameters<typeof isForeign>[0] | undefined) =>
      !hasOwnId && found !== undefined && isForeign(found, owner);
    const withOwnId = () => redirect({ hasOwnId: true });
    const mayBeTaken = key !== undefined && !isRedirected;
    const looks = () => hasOwnTask(work, services, plainId, owner);
    const [hasOwn, first] = await Promise.all([
      mayBeTaken && services.retryUntilDecided(looks, { untilMs }),
      key === undefined ? undefined : findResult(),
    ]);
    if (hasOwn || isTaken(first)) return withOwnId();
    if (first !== undefined) {
      const follow = () => currentOfKey(services, first, options);
      const current = successor ? first : await services.retryUntilDecided(follow, { untilMs });
      if (!current.result) return redirect({ successor: current.id });
      if (isTaken(current)) return withOwnId();
      assertSameTerms(current.result, current.id);
      return submitted(current);
    }
    const parents = parentIds(work);
    // A task is detached only once it is stored, because until then the id may be another tenant's.
    const isSpared = parents.length > 0 && options.cancelWithParent === false;
    if (options.cancelWithParent) {
      const queued = () => services.retryUntilDecided(() => store.queued(id), { untilMs });
      if (mayBeTaken && isTaken({ queued: await queued() }) && !(await findResult()))
        return withOwnId();
      // Store the parent's links to this task before the task itself, so that a crash between the two leaves no orphan.
      linkToRun(work, services, id);
      await Promise.all([
        work.task?.addCancelLink(childLink(services, id)),
        work.step?.run?.stored(),
      ]);
    }
    if (blob) await services.retryUntilDecided(() => blob.keep(), { untilMs });
    let peer = this.#place(contract, name, due, options);
    if (blob && !peer?.info.takesParts) peer = undefined;
    const lanePriority = blob ? largeLane(priority) : priority;
    let own = DEFAULT_TENANT;
    if (blob || peer !== undefined || tenant !== DEFAULT_TENANT) {
      const shared = { agent: contract.name, capability: name, priority: lanePriority };
      own = peer === undefined ? laneTenant(shared, tenant) : `${OWN_LANE}${peer.id}`;
      const lane = { ...shared, tenant: own };
      const durability = resolveDurability(capability.durable);
      await services.retryUntilDecided(() => openLane(services, lane, durability), { untilMs });
    }
    const target = subjects.task(contract.name, name, lanePriority, own, id);
    const subject =
      due === undefined ? target : subjects.task(contract.name, name, "retry", own, id);
    const hasDeadline = options.deadline !== undefined;
    const headers: Record<string, string> = hasDeadline
      ? await deadlineHeader(bytes, store.clock)
      : {};
    if (due !== undefined) {
      const aheadMs = options.delay === undefined ? 0 : (await store.clock.now()) - Date.now();
      headers["Nats-Schedule"] = `@at ${brokerTime(due + aheadMs)}`;
      headers["Nats-Schedule-Target"] = target;
    }
    if (options.retry !== undefined) {
      headers[RETRY] = JSON.stringify(options.retry);
    }
    if (options.unattended) headers[UNATTENDED] = "1";
    else if (work.onWait.outlastsOutages) headers[UNATTENDED] = BY_PARENT;
    else if (work.task?.statedAttempts && leavesWaitOpen(options.retry, capability.durable))
      work.task.statedAttempts.submitted(id, task.name);
    if (options.onBehalfOf?.length) headers[ON_BEHALF_OF] = options.onBehalfOf.join();
    if (key !== undefined) headers[INPUT] = inputHeader(print, owner);
    const start = key === undefined ? undefined : startOf(options);
    if (start !== undefined) headers[START] = start;
    this.watch.expect(id);
    if (peer) this.#placement.add(id, peer, resolveDurability(capability.durable).ackWaitMs);
    let again = key !== undefined || options.ownId?.isResent === true;
    const enqueue = (): Promise<unknown> => {
      const repeated = again;
      again = true;
      // The first write of an unkeyed task cannot be a duplicate. Other writes are conditional, and make the host check for a result.
      if (!repeated) {
        const isPlain =
          due === undefined && !hasDeadline && !headers[RETRY] && !headers[UNATTENDED];
        return store.enqueue(
          isPlain ? { subject, data: bytes } : { subject, data: bytes, headers },
        );
      }
      const conditional = (): Promise<unknown> =>
        store.enqueue({
          subject,
          data: bytes,
          expect: { sequence: 0, subject: subjects.task(whose, wanted ? ANY : name, ANY, ANY, id) },
          headers: { ...headers, [RECHECK]: key === undefined ? "1" : KEYED },
        });
      // Wait for the unconditional first write to commit: in a cluster, a wildcard condition does not see it before then.
      return key === undefined ? services.js.settle(subject).then(conditional) : conditional();
    };
    try {
      await services.retryUntilDecided(blob ? () => blob.keep().then(enqueue) : enqueue, {
        untilMs,
      });
    } catch (error) {
      this.#placement.remove(id);
      // If the queue is full because hosts cannot record results, report that cause: more instances would not help.
      if (store.isSized && isMeshError(error, "LIMIT_EXCEEDED"))
        throw (await this.stalled.reason(contract.name, name)) ?? error;
      if (!isMeshError(error, "CONFLICT")) throw error;
      // The task is already stored.
      const found = await find();
      if (blob && found && "queued" in found) await dropInputUnless(services, found.queued, bytes);
      if (isTaken(found)) return withOwnId();
      if (found) assertSameTerms("result" in found ? found.result : found.queued);
      const others = found && "queued" in found ? parentsOf(found.queued) : [];
      const isShared = others.length > 0 && !others.some((one) => parents.includes(one));
      const cascade = found && "queued" in found && otherCascade(found.queued, lineage);
      if (cascade) await share(services, id, cascade, untilMs);
      else if (isShared || isSpared) await detach(services, id, untilMs);
      else if (options.cancelWithParent) linkToRun(work, services, id);
      const result = found && "result" in found ? found.result : undefined;
      return submitted(key === undefined ? undefined : { id, result });
    }
    if (tenant !== DEFAULT_TENANT) announceQueued(services, target);
    // Another tenant's task may have come and gone since the first read. A host then drops this one.
    if (mayBeTaken && isTaken(await findResult())) return withOwnId();
    if (isSpared) await detach(services, id, untilMs);
    const isOffered = runtime.directory.candidates(contract.name, name).length > 0;
    if (options.cancelWithParent) await work.task?.addCancelLink(childLink(services, id)); // link again: the parent may be canceled by now
    if (options.cancelWithParent) linkToRun(work, services, id);
    if (!isOffered) await this.#unhosted.warn(contract.name, name);
    const waits = blob && noHostForLarge(runtime, contract.name, name);
    if (waits) runtime.log.warn({ task: id }, waits.message);
    return submitted();
  }

  /** Chooses the instance for a task, or returns undefined for the shared lane. Delayed tasks always go to the shared lane. */
  #place(
    contract: Agent,
    name: string,
    due: number | undefined,
    { placement = "pull", tenant, key }: SubmitOptions,
  ): Peer | undefined {
    if (due !== undefined) return undefined;
    if (placement === "pull") {
      const shared = (tenant ?? DEFAULT_TENANT) === DEFAULT_TENANT;
      return shared ? this.#placement.pickForShare(contract, name, key) : undefined;
    }
    if (tenant !== undefined) {
      throw new MeshError(
        "INVALID_INPUT",
        "Give tenant or placement, not both: the tasks of a tenant cannot be placed on an instance.",
      );
    }
    return this.#placement.pick(contract, name, placement, key);
  }

  #taskBytes(
    work: Work,
    agent: string,
    name: string,
    id: string,
    content: Pick<EnvelopeFields, "payload" | "contentType" | "lineage">,
    { deadline }: SubmitOptions,
  ): Uint8Array {
    const parents = parentIds(work);
    const sentAt = nowUs();
    return envelopeBytes({
      kind: KINDS.task_delegation,
      id,
      sender: this.services.runtime.client,
      recipient: agent,
      name,
      sentAt,
      deadline: deadline === undefined ? undefined : sentAt + toMs(deadline) * 1_000,
      parents: parents.length > 0 ? parents : undefined,
      trace:
        this.services.runtime.spans?.sent(work, "task", id, agent, name) ?? outgoingTrace(work),
      ...content,
      seq: 1,
      origin: work.request?.agent,
    });
  }
}
