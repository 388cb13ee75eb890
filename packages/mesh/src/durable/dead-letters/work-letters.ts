import {
  MeshError,
  STORES_LETTERS,
  decodePayload,
  encodePayload,
  failedWorkAgent,
  ignoring,
  isMeshError,
  sleep,
  toMeshError,
  withRootCause,
} from "@plexus/core";
import type { FailedWork, Failure, LetterState, WorkOwner } from "../../base/failed-work.ts";
import { isRefusal, logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import { ContinuousPull } from "../../transport/pulling/continuous-pull.ts";
import { ACK, type Delivery } from "../../transport/pulling/delivery.ts";
import { isNoStream } from "../../transport/jetstream/error.ts";
import type { ConsumerAddress } from "../../transport/pulling/pull-requests.ts";
import { keyedId } from "../tasks/keyed-task.ts";
import { contentOf, inputOwner } from "../tasks/large-values.ts";
import { ABOUT, headersOf, type Encodable, type FailedAttempt } from "../tasks/message.ts";
import type { TaskServices } from "../tasks/services.ts";
import { LetterQueue } from "./letter-queue.ts";
import type { RetryConsumer } from "./retry-consumer.ts";
import { taskId } from "../../transport/tasks/task-lane.ts";

const ACK_WAIT_MS = 5_000; // after this silence, another host takes a retry
const WORKING = Buffer.from("+WPI");
const ELSEWHERE = Buffer.from('-NAK {"delay":200000000}'); // for a retry that only the owner of the work may start
const PULL = { window: 64 };
const RESTARTS = 5; // how often a host tries to start the work before it is a dead letter again
const PAUSE_MS = 1_000;
const MAX_ABOUT = 200;

/** The dead letters of one owner of work that is not a task. A retry's task completes when the work has been started again. */
export class WorkLetters<Ref> implements FailedWork<Ref> {
  readonly #services: TaskServices;
  readonly #owner: WorkOwner<Ref>;
  readonly #agent: string;
  readonly #queue: LetterQueue;
  readonly #retries: RetryConsumer;
  readonly #closing = new AbortController();
  #stopWatching: (() => void) | undefined;
  #pull: ContinuousPull | undefined;

  constructor(services: TaskServices, owner: WorkOwner<Ref>) {
    this.#services = services;
    this.#owner = owner;
    this.#agent = failedWorkAgent(owner.kind, owner.owner);
    this.#queue = new LetterQueue(services, this.#agent, owner.kind);
    this.#retries = this.#queue.retries({
      ackWaitMs: ACK_WAIT_MS,
      atOnce: PULL.window,
      isAllowed: () => this.#isAllowed,
      pull: (address) => this.#pullFrom(address),
    });
    this.#watch();
  }

  async store({
    key,
    name,
    about,
    ref,
    error,
    attempts,
  }: Failure<Ref>): Promise<string | undefined> {
    const { store, runtime } = this.#services;
    const id = this.#idOf(key, name);
    const fields = { agent: this.#agent, about, code: error.code };
    this.#queue.count(error);
    try {
      if (!this.#isAllowed) {
        const remedy = "An admin allows it with plexus auth push, in a mesh with isolated streams.";
        throw new MeshError("UNAUTHORIZED", `This role may not store dead letters. ${remedy}`);
      }
      const task = this.#queue.task(id, encodePayload(ref));
      const headers = { [ABOUT]: JSON.stringify(about.slice(0, MAX_ABOUT)) };
      await this.#whenRoom(async () => {
        await store.open();
        await this.#queue.store(id, task, error, [this.#attempt(attempts, error)], headers);
      });
      runtime.log.warn(
        { ...fields, deadLetter: id },
        `a ${this.#owner.kind} has failed for good, and is dead letter ${id}`,
      );
      return id;
    } catch (err) {
      // Work whose letter has found no room must not end, so that its next owner fails it again.
      if (isMeshError(err, "LIMIT_EXCEEDED") || (this.#services.closed && !isRefusal(err)))
        throw err;
      runtime.log.warn(
        { err, ...fields },
        `a ${this.#owner.kind} has failed for good, and its dead letter cannot be stored`,
      );
      return undefined;
    }
  }

  async hold(failure: Failure<Ref>): Promise<string | undefined> {
    const { js, store } = this.#services;
    // The result of an earlier retry would make a discarded letter look retried.
    await this.#services.retryUntilDecided(async () => {
      const id = this.#idOf(failure.key, failure.name);
      const result = await store.result(id).catch(ignoring(isNoStream, "UNAUTHORIZED"));
      if (result) await js.purge(store.results, result.subject, result.sequence);
    });
    return this.store(failure);
  }

  async stateOf(key: string, name: string): Promise<LetterState> {
    if (!this.#isAllowed) return "none";
    const read = () => this.#queue.stateOf(this.#idOf(key, name));
    // Work whose letter may not be read is tried again, which loses nothing.
    return (
      (await this.#services.retryUntilDecided(read).catch(ignoring("UNAUTHORIZED"))) ?? "retried"
    );
  }

  async drop(key: string, name: string): Promise<void> {
    const { js, store, runtime } = this.#services;
    const subject = runtime.subjects.dead(this.#agent, this.#owner.kind, this.#idOf(key, name));
    await this.#retries.inBackground("a dead letter was not removed", async () => {
      if (await js.last(store.dead, subject).catch(ignoring(isNoStream, "UNAUTHORIZED")))
        await js.purge(store.dead, subject);
    });
  }

  close(): void {
    this.#closing.abort();
    this.#stopWatching?.();
    this.#retries.close();
    this.#pull?.end();
  }

  /** False if the key directory shows that the role lacks the right. Asking anyway would add a refusal to the broker's log. */
  get #isAllowed(): boolean {
    const {
      runtime: { trust },
      store,
    } = this.#services;
    const scopes = trust?.directory.roles[trust.principal.role];
    return !scopes || "*" in scopes || (store.isolated && STORES_LETTERS + this.#agent in scopes);
  }

  /** Repeats a write that the broker's limits refuse, until an operator has made room. */
  async #whenRoom(write: () => Promise<void>): Promise<void> {
    const { runtime } = this.#services;
    const operation = { agent: this.#agent, what: "store a dead letter" };
    for (;;) {
      try {
        await this.#services.retryUntilDecided(write);
        return runtime.stalls.succeeded(operation);
      } catch (error) {
        if (!isMeshError(error, "LIMIT_EXCEEDED") || this.#retries.closed) throw error;
        runtime.stalls.failed(operation, error, 0);
        await sleep(PAUSE_MS);
      }
    }
  }

  #watch(): void {
    if (this.#retries.closed) return this.close();
    this.#stopWatching = this.#services.runtime.whenConnected(() => this.#watch());
    this.#pull?.restart();
    this.#retries.watch();
  }

  #pullFrom(address: ConsumerAddress): void {
    const inbox = this.#services.nextInbox("retries");
    this.#pull = new ContinuousPull(this.#services.runtime.link, inbox, address, PULL, {
      take: (delivery) => void this.#take(delivery),
      failed: () => void setTimeout(() => void this.#resume(), PAUSE_MS).unref(),
    });
  }

  async #resume(): Promise<void> {
    await this.#retries.inBackground("retries are not taken", () => this.#retries.repair());
    if (!this.#retries.closed) this.#pull?.resume();
  }

  async #take(delivery: Delivery): Promise<void> {
    const services = this.#services;
    const { link, log } = services.runtime;
    const id = taskId(delivery);
    const working = setInterval(
      () => link.connected && link.publish(delivery.ack, WORKING),
      PAUSE_MS,
    ).unref();
    try {
      // A result means that the retry was canceled, or that only its acknowledgement was lost.
      if (!(await services.retryUntilDecided(() => services.store.result(id)))) {
        const outcome = await this.#restart(id, delivery);
        await services.retryUntilDecided(() => this.#queue.conclude(id, outcome, 1));
      }
      link.publish(delivery.ack, ACK);
    } catch (err) {
      if (isMeshError(err, "FENCED") && link.connected) link.publish(delivery.ack, ELSEWHERE);
      else if (!this.#retries.closed)
        logBackgroundFailure(log, { err, task: id }, "a retry will be delivered again");
    } finally {
      clearInterval(working);
      this.#pull?.release(delivery);
    }
  }

  /** Starts the work again, or stores its dead letter anew with the reason why that is impossible. */
  async #restart(id: string, delivery: Delivery): Promise<Encodable> {
    const { data, storedAt, sequence } = delivery;
    const { signal } = this.#closing;
    const retryId = keyedId(this.#agent, id, `${sequence} ${storedAt}`);
    for (let attempt = 1; ; attempt++) {
      try {
        const input = await contentOf(
          this.#services,
          this.#agent,
          inputOwner(id),
          readEnvelope(data).payload,
        );
        await this.#owner.retry(decodePayload(input) as Ref, signal, retryId);
        return { value: undefined };
      } catch (thrown) {
        signal.throwIfAborted();
        const error = toMeshError(thrown);
        if (error.code === "FENCED") throw error;
        if (!error.retryable || attempt >= RESTARTS) {
          const history = [this.#attempt(attempt, error)];
          const store = () =>
            this.#queue.store(id, { bytes: data }, error, history, headersOf(delivery, ABOUT));
          await this.#whenRoom(store);
          this.#queue.count(error);
          return { error: new MeshError(error.code, history[0]!.message) };
        }
      }
      await sleep(PAUSE_MS * attempt, signal);
    }
  }

  #attempt(attempt: number, error: MeshError): FailedAttempt {
    const { client: instance } = this.#services.runtime;
    return { attempt, at: Date.now(), instance, code: error.code, message: withRootCause(error) };
  }

  #idOf(key: string, name: string): string {
    return workId(this.#agent, this.#owner.kind, key, name);
  }
}

/** The task id of the dead letter and the effects of work that is not a task. */
export function workId(agent: string, kind: string, key: string, name: string): string {
  return keyedId(agent, kind, JSON.stringify([key, name]));
}
