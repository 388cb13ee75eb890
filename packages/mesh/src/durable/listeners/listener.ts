import {
  MeshError,
  NO_WORK,
  backoffMs,
  buildRing,
  isMeshError,
  needing,
  sleep,
} from "@plexus/core";
import { unlessConflict } from "../../base/expected-errors.ts";
import { isTransientWriteError } from "../../runtime/retry-until-decided.ts";
import { assertCanFetch } from "../../transport/connection/permission-probe.ts";
import { withNewKeys } from "./changed-keys.ts";
import { Dispatcher } from "./dispatcher.ts";
import { firstProgress, originOf, replacedConsumers } from "./first-position.ts";
import { PositionLog } from "./position-log.ts";
import { Position, type Change } from "./position.ts";
import {
  announcements,
  durabilityOf,
  listenerNamed,
  listeningHosts,
  positionSubject,
  type ListenerSubscription,
} from "./subscription.ts";
import { formerHosts, formerLog, readOrInherit } from "./succession.ts";

const BACKOFF = { firstMs: 50, maxMs: 2_000 };
const WATCHERS = 3; // this many successors on the ring ping the host that dispatches

/**
 * One instance's part in a listening capability. The consistent hash picks one of the live instances to dispatch the events. That needs no
 * lease, because the position's log refuses the writes of a former dispatcher.
 */
export class Listener {
  readonly #subscription: ListenerSubscription;
  readonly #instance: string;
  #term: AbortController | undefined;
  #dispatching: Promise<unknown> = Promise.resolve();
  /** The dispatching instance, if this one pings it. */
  #watched: string | undefined;
  #unwatch: (() => void) | undefined;
  /** The hosts' filters when the term began. */
  #filters = "";
  /** When the topic's stream was created, as the broker reported it when this instance began to listen. */
  #born: string | undefined;
  readonly #warned = new Set<string>();
  #isClosed = false;

  constructor(subscription: ListenerSubscription, instance: string) {
    this.#subscription = subscription;
    this.#instance = instance;
  }

  /** Creates the subscription unless it exists, so that it gets every later event. */
  async open(): Promise<void> {
    const { tasks, topics, on, name, contract } = this.#subscription;
    const { link, directory } = tasks.runtime;
    const { topic } = on;
    await topics
      .retryUntilDecided(async () => {
        await topics.store.open(topic);
        this.#born ??= await this.#streamBorn();
        topics.store.warnOfSettings(
          topic,
          "listener",
          topics.store.source(topic, on.where).subject,
        );
        await assertCanFetch(link, [{ ...topics.store.source(topic), consumer: "none" }]);
      })
      .catch(needing({ right: "hosts", kind: "agent", name: contract.name }));
    await topics.retryUntilDecided(async () => {
      await tasks.store.open();
      if (!tasks.store.takesBatches) {
        tasks.store.forget();
        const text = `${name} needs allow_atomic on stream ${tasks.store.tasks}, which this user cannot set. An admin does it with plexus auth push, or plexus auth provision.`;
        throw new MeshError("UNAUTHORIZED", text);
      }
      const positionLog = this.#newLog();
      // A replaced subscription keeps the events until the dispatcher has taken its position over.
      if (await formerLog(this.#subscription)?.hasChanged()) return;
      if ((await positionLog.hasChanged()) || (await replacedConsumers(this.#subscription))[0])
        return;
      await unlessConflict(this.#position(positionLog));
    });
    if (!topic.key && topic.parameters.length === 0) {
      const text = `${name} handles events without a key one at a time. To run them side by side, give topic ${topic.name} a key`;
      this.#warnOnce(text);
    }
    if (contract.forgettable) {
      const text = `${contract.name} is forgettable, but plexus forget does not erase the events of ${name} or their tasks. Publish ids, and keep personal data in a forgettable store`;
      this.#warnOnce(text);
    }
    const { flow, retry } = durabilityOf(this.#subscription);
    if (retry.statesAttempts && retry.waitMs === undefined) {
      const text = `${name} sets retry.attempts without retry.wait, so its events become dead letters while a service is down. Add wait: "1d" to let them wait, or wait: 0 if they must not`;
      this.#warnOnce(text);
    }
    if (flow?.singleton) {
      const text = `${name} has flow.singleton, which has no effect among the events of one key, because they start one after the other. Use flow.debounce or gather`;
      this.#warnOnce(text);
    }
    const agents = new Set([contract.name, listenerNamed(on.replaces)?.agent]);
    if (this.#isClosed) return;
    this.#unwatch ??= directory.watch(({ type, instance }) => {
      if (type !== "changed" && agents.has(instance.agent)) this.#review();
    });
    this.#review();
  }

  /** Stops dispatching. The instance's running tasks are not affected. */
  close(): void {
    this.#unwatch?.();
    this.#isClosed = true;
    this.#review();
  }

  #review(): void {
    const { tasks, contract, capability, on, name } = this.#subscription;
    const { runtime } = tasks;
    const hosts = this.#isClosed
      ? []
      : listeningHosts(runtime, contract.name, capability, on.topic.name);
    const ring = buildRing(hosts.map(({ id }) => ({ id, weight: 0.1 })));
    const [owner, ...successors] = Array.from(ring.successors(name), ({ id }) => id);
    if (this.#watched) runtime.liveness.unwatch(this.#watched);
    this.#watched = successors.slice(0, WATCHERS).includes(this.#instance) ? owner : undefined;
    const { ackWaitMs } = durabilityOf(this.#subscription);
    if (this.#watched) runtime.liveness.watch(this.#watched, ackWaitMs);
    const isLeading = owner === this.#instance && !this.#yieldsToFormer();
    if (this.#haveFiltersChanged() || !isLeading) {
      this.#term?.abort();
      this.#term = undefined;
    }
    if (isLeading && this.#term === undefined) {
      const { signal } = (this.#term = new AbortController());
      const dispatch = () => NO_WORK.run(() => this.#dispatch(signal));
      this.#dispatching = this.#dispatching.then(dispatch);
    }
  }

  #yieldsToFormer(): boolean {
    const { name, on } = this.#subscription;
    if (formerHosts(this.#subscription).length === 0) return false;
    this.#warnOnce(`${name} gets no events until the hosts of ${on.replaces} have stopped`);
    return true;
  }

  /** Warns if the hosts' filters differ. */
  #haveFiltersChanged(): boolean {
    const all = new Set(announcements(this.#subscription).map(({ filter = "" }) => filter));
    const before = this.#filters;
    this.#filters = [...all].toSorted().join(" ");
    all.delete("");
    if (all.size > 1) {
      const text = `the hosts of ${this.#subscription.name} differ in where (${[...all].toSorted().join(", ")}). Any of them gets the events that one of them selects, and none those of a host that is down. Unless this is a deploy, give each filter its own capability`;
      this.#warnOnce(text);
    }
    return this.#filters !== before;
  }

  #warnOnce(text: string): void {
    const { tasks, name } = this.#subscription;
    if (!this.#warned.has(text)) tasks.runtime.log.warn({ subscription: name }, text);
    this.#warned.add(text);
  }

  async #dispatch(signal: AbortSignal): Promise<void> {
    const { tasks, topics, contract, name, on } = this.#subscription;
    const { stalls, log } = tasks.runtime;
    const operation = { agent: contract.name, what: `dispatch the events of ${on.topic.name}` };
    let failures = 0;
    const progressed = (): void => {
      failures = 0;
      stalls.succeeded(operation);
    };
    while (!signal.aborted && !tasks.closed) {
      try {
        await tasks.store.open();
        const positionLog = this.#newLog();
        const position = await this.#position(positionLog, signal);
        if (signal.aborted) return;
        await new Dispatcher(this.#subscription, positionLog, position).run(signal, progressed);
      } catch (err) {
        if (signal.aborted) return;
        const isConflict = isMeshError(err, "CONFLICT");
        const level = failures > 0 || isConflict || isTransientWriteError(err) ? "debug" : "warn";
        log[level]({ err, subscription: name }, "events are not dispatched, and wait in the topic");
        if (!isConflict) stalls.failed(operation, err);
        if (!isConflict && failures > 0) {
          // The broker may have lost a stream. A single failure is more often a change of leaders.
          tasks.store.forget();
          topics.store.forget(on.topic.name);
        }
        await sleep(backoffMs(BACKOFF, ++failures), signal).catch(() => undefined);
      }
    }
  }

  /** Reads the stored position, and creates it or adapts it to this host's contract. */
  async #position(log: PositionLog, signal?: AbortSignal): Promise<Position> {
    const stored = await readOrInherit(this.#subscription, log, signal);
    const origin = await originOf(this.#subscription);
    if (stored?.progress.stream !== origin.stream) {
      const isStreamNew = (await this.#streamBorn()) !== this.#born;
      const progress = await firstProgress(this.#subscription, origin, isStreamNew, async () => {
        signal?.throwIfAborted();
        if (await log.hasChanged()) throw new MeshError("CONFLICT", "Another host was faster.");
      });
      await log.commit([["begin", progress]]);
      return new Position(progress);
    }
    const { subject, filters = [], hasKeyFunction, keyedBy } = stored.progress;
    if (
      hasKeyFunction !== origin.hasKeyFunction ||
      (hasKeyFunction && keyedBy !== origin.keyedBy)
    ) {
      const position = await withNewKeys(this.#subscription, stored, signal);
      position.apply(["progress", origin]);
      await log.replace(position);
      return position;
    }
    const selectsOthers =
      subject !== origin.subject || filters.join(" ") !== origin.filters?.join(" ");
    if (selectsOthers) {
      const change: Change = ["progress", origin];
      await log.commit([change]);
      stored.apply(change);
    }
    return stored;
  }

  async #streamBorn(): Promise<string> {
    const { topics, on } = this.#subscription;
    return (await topics.js.info(topics.store.source(on.topic).stream)).created;
  }

  #newLog(): PositionLog {
    const { tasks, contract, capability, on } = this.#subscription;
    return new PositionLog(tasks, positionSubject(tasks, contract.name, capability, on.topic.name));
  }
}
