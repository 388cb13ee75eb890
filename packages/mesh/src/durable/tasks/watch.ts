import {
  ChurnMap,
  KINDS,
  MeshError,
  canceledError,
  fromWireError,
  ofOperation,
  type Envelope,
  isMeshError,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import { nowMs } from "../../base/clock.ts";
import type { TaskListener } from "./events.ts";
import { ASKED, UNRECORDED, measuredDeadlineOf, readResult, unwrapResult } from "./message.ts";
import { EarlyResults } from "../../runtime/sends/early-results.ts";
import { readEnvelope, submitterOf } from "../../runtime/stored-envelope.ts";
import { TaskNotificationFeed } from "./notifications.ts";
import type { TaskServices } from "./services.ts";
import type { StalledHosts } from "./stalled.ts";
import { isDueLater } from "./status.ts";
import type { InstanceInfo } from "../../runtime/directory.ts";
import { obstaclesOf } from "../../runtime/control/stopped-hosts.ts";
import { visitFrame } from "../../runtime/visit-frame.ts";
import { subscribeWithRetry } from "../../transport/connection/retrying-subscription.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";

interface Watched {
  readonly listeners: Set<TaskListener>;
  /** When to poll the store next, in ms on the monotonic clock. */
  dueMs: number;
  pauseMs: number;
  /** When to stop waiting, in ms on the monotonic clock. Infinity if the task has no deadline, or the deadline is not known yet. */
  untilMs: number;
}

interface Feed {
  readonly news: TaskNotificationFeed;
  users: number;
}

const FIRST_CHECK_MS = 2_000; // hosts push results; polling the store is the fallback for a lost message
const MAX_CHECK_MS = 30_000;
const SWEEP_MS = 250;
const GRACE_MS = 1_000; // extra wait after a task's deadline, so that its host can record the failure
const MAX_CHECKS_AT_ONCE = 256;

/** Delivers task events and results to this process's waiters. Hosts push the results, and the store is polled as a fallback. */
export class TaskWatch {
  readonly #services: TaskServices;
  readonly #stalled: StalledHosts;
  readonly #onEnd: (id: string, result?: Envelope) => void;
  readonly #watched = new ChurnMap<string, Watched>();
  readonly #early = new EarlyResults();
  readonly #feeds = new Map<string, Feed>();
  readonly #cancels: LinkSubscription | undefined;
  /** The instances that report that they cannot fetch some tasks. */
  readonly #hindered = new Set<string>();
  readonly #unwatch: () => void;
  #timer: NodeJS.Timeout | undefined;
  #checks = 0;
  #closed = false;

  /** @param onEnd is called for every task of this client that ends, whether or not anyone waits for it */
  constructor(
    services: TaskServices,
    stalled: StalledHosts,
    onEnd: (id: string, result?: Envelope) => void,
  ) {
    this.#services = services;
    this.#stalled = stalled;
    this.#onEnd = onEnd;
    const { runtime, store } = services;
    this.#follow(runtime.client);
    for (const { info } of runtime.directory.peers()) this.#changed(info);
    this.#unwatch = runtime.directory.watch(({ type, instance }) => {
      if (type === "left") this.#hindered.delete(instance.instance);
      else this.#changed(instance);
    });
    if (!store.isolated) return;
    this.#cancels = subscribeWithRetry(
      runtime.link,
      runtime.subjects.taskControl("cancel"),
      (data) => visitFrame(runtime, data, ({ id }) => this.#canceled(id)),
    );
  }

  /** Polls all watched tasks after a reconnect, because notifications may have been missed. */
  restored(): void {
    const now = nowMs();
    for (const watched of this.#watched.values()) watched.dueMs = now;
  }

  /** Polls sooner when an instance reports that it cannot fetch tasks, so that waiters get the error quickly. */
  #changed(info: InstanceInfo): void {
    if (!obstaclesOf(info).some(({ stops }) => stops === "tasks")) {
      this.#hindered.delete(info.instance);
      return;
    }
    this.#hindered.add(info.instance);
    const soonMs = nowMs() + SWEEP_MS;
    for (const watched of this.#watched.values()) {
      if (watched.dueMs < Infinity) watched.dueMs = Math.min(watched.dueMs, soonMs);
      else watched.pauseMs = SWEEP_MS; // a poll is in flight, so shorten the next pause
    }
  }

  close(): void {
    this.#closed = true;
    this.#unwatch();
    clearInterval(this.#timer);
    this.#cancels?.unsubscribe();
    const error = closing();
    for (const { listeners } of this.#watched.values()) {
      for (const listener of listeners) listener.unknown(error);
    }
    for (const { news } of this.#feeds.values()) news.unsubscribe();
  }

  /** Registers a task that is about to be submitted, so that a result which arrives before anyone waits is buffered. */
  expect(id: string): void {
    this.#early.expect(id, nowMs());
  }

  /**
   * Sends a task's events and result to `listener`, until the returned function is called.
   * @param fresh whether this process has just submitted the task, so that there is no need to look up its result yet
   */
  listen(id: string, listener: TaskListener, fresh: boolean): () => void {
    if (this.#closed) {
      queueMicrotask(() => listener.unknown(closing()));
      return () => {};
    }
    const taken = this.#early.take(id);
    // A later handle reads the store, because a retry may have replaced the buffered failure.
    const early = fresh ? taken : undefined;
    const result = early?.result;
    if (result) {
      queueMicrotask(() => {
        if (result.kind === KINDS.event) listener.unknown(fromWireError(result.value));
        else listener.ended(result);
      });
      return () => {};
    }
    let watched = this.#watched.get(id);
    if (watched === undefined) {
      const firstMs = this.#hindered.size > 0 ? SWEEP_MS : FIRST_CHECK_MS;
      const dueMs = nowMs() + (early ? firstMs : 0);
      watched = { listeners: new Set(), dueMs, pauseMs: FIRST_CHECK_MS, untilMs: Infinity };
      this.#watched.set(id, watched);
      if (!early) queueMicrotask(() => this.#sweep());
    } else if (!early) watched.dueMs = Math.min(watched.dueMs, nowMs() + SWEEP_MS);
    watched.listeners.add(listener);
    this.#timer ??= setInterval(() => this.#sweep(), SWEEP_MS).unref();
    const following = early ? undefined : this.#followOwner(id);
    return () => {
      watched.listeners.delete(listener);
      void following?.then((release) => release());
      if (watched.listeners.size === 0 && this.#watched.get(id) === watched)
        this.#watched.delete(id);
    };
  }

  /** Subscribes to the notifications that hosts send to the task's submitter, which may be another process. */
  async #followOwner(id: string): Promise<() => void> {
    const queued = await this.#services.store.queued(id).catch(() => undefined);
    if (this.#closed) return () => {};
    queueMicrotask(() => void this.#lookOnce(id)); // the task may end before the subscription below starts
    if (queued === undefined) return () => {};
    // Ignore an unreadable task here: its host will record the error.
    const sender = ifReadable(() => submitterOf(readEnvelope(queued.data)));
    if (sender === undefined) return () => {};
    const feed = this.#follow(sender);
    return () => {
      feed.users--;
      if (feed.users > 0) return;
      feed.news.unsubscribe();
      this.#feeds.delete(sender);
    };
  }

  async #lookOnce(id: string): Promise<void> {
    const result =
      this.#watched.has(id) && (await this.#services.store.result(id).catch(() => undefined));
    const watched = this.#watched.get(id);
    if (result && watched) await this.#check(id, watched);
  }

  #follow(client: string): Feed {
    const feed = this.#feeds.getOrInsertComputed(client, () => {
      const news = new TaskNotificationFeed(this.#services.runtime, client, {
        received: (envelope) => this.#handleNotification(unwrapResult(envelope)),
        refused: (id) => this.#doubt(id),
      });
      return { news, users: 0 };
    });
    feed.users++;
    return feed;
  }

  #handleNotification(envelope: Envelope): void {
    const { id, kind } = envelope;
    const watched = this.#watched.get(id);
    if (kind === KINDS.control || (kind === KINDS.event && envelope.name === ASKED)) {
      for (const listener of watched?.listeners ?? []) listener.news(envelope);
      return;
    }
    const unrecorded = kind === KINDS.event && envelope.name === UNRECORDED;
    if (!unrecorded && kind !== KINDS.response && kind !== KINDS.error) return;
    if (!unrecorded) this.#onEnd(id, envelope);
    if (watched && unrecorded) this.#giveUp(id, watched, fromWireError(envelope.value));
    else if (watched) this.#end(id, watched, envelope);
    else this.#early.offer(envelope);
  }

  /** Handles a cancel notice by polling the store, because only the hosts of an isolated agent are trusted to announce results. */
  #canceled(id: string): void {
    this.#early.take(id);
    this.#onEnd(id);
    const watched = this.#watched.get(id);
    if (watched) void this.#check(id, watched);
  }

  /** Polls the store at the next sweep, because the task has a different result from the one that a host has sent. */
  #doubt(id: string): void {
    const watched = this.#watched.get(id);
    if (watched) watched.dueMs = nowMs();
  }

  #end(id: string, watched: Watched, result: Envelope): void {
    this.#watched.delete(id);
    for (const listener of watched.listeners) listener.ended(result);
  }

  /** Fails all waiters of a task. The task itself may still finish. */
  #giveUp(id: string, watched: Watched, why: MeshError): void {
    this.#watched.delete(id);
    for (const listener of watched.listeners) listener.unknown(why);
  }

  #sweep(): void {
    const now = nowMs();
    for (const [id, watched] of this.#watched) {
      if (watched.dueMs > now || this.#checks >= MAX_CHECKS_AT_ONCE) continue;
      watched.dueMs = Infinity;
      this.#checks++;
      void this.#check(id, watched).finally(() => {
        this.#checks--;
      });
    }
    if (this.#watched.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  async #check(id: string, watched: Watched): Promise<void> {
    const { store } = this.#services;
    try {
      await store.open();
      const found = await store.find(id);
      if (this.#watched.get(id) !== watched) return;
      if (found === undefined) {
        this.#giveUp(id, watched, noTask(id));
        return;
      }
      if ("result" in found) {
        this.#end(id, watched, readResult(found.result));
        return;
      }
      const { queued } = found;
      watched.untilMs = (await measuredDeadlineOf(queued, store.clock)) + GRACE_MS;
      const { agent, capability } = addressOf(queued.subject);
      const why = isDueLater(queued)
        ? undefined
        : ((await this.#stalled.reason(agent, capability)) ??
          (await this.#stalled.unfetched(id, queued.subject)));
      if (this.#watched.get(id) !== watched) return;
      if (why) {
        this.#giveUp(
          id,
          watched,
          ofOperation(
            new MeshError(why.code, `Task ${id} is queued. ${why.message}`, {
              details: why.details,
            }),
          ),
        );
        return;
      }
    } catch (error) {
      if (
        store.isolated &&
        (isMeshError(error, "UNAUTHORIZED") || isMeshError(error, "INVALID_CONTRACT"))
      ) {
        if (this.#watched.get(id) === watched) this.#giveUp(id, watched, error);
        return;
      }
      // The broker is unreachable or not ready. Poll again soon, unless the broker refuses to let this process reconnect.
      watched.pauseMs = FIRST_CHECK_MS;
      const { refusal } = this.#services.runtime.link;
      if (refusal && this.#watched.get(id) === watched) return this.#giveUp(id, watched, refusal);
    }
    const now = nowMs();
    if (now >= watched.untilMs && this.#watched.get(id) === watched) {
      this.#giveUp(id, watched, overdue(id));
      return;
    }
    watched.dueMs = Math.min(now + watched.pauseMs, watched.untilMs);
    watched.pauseMs = Math.min(watched.pauseMs * 2, MAX_CHECK_MS);
  }
}

function closing(): MeshError {
  return canceledError("This connection to the mesh is closed; the task goes on.");
}

function overdue(id: string): MeshError {
  const text = `The deadline of task ${id} has passed, and no result is recorded.`;
  return new MeshError("DEADLINE_EXCEEDED", text);
}

export function noTask(id: string): MeshError {
  return new MeshError("NO_TASK", `There is no task ${id}: never submitted, or no longer kept.`);
}
