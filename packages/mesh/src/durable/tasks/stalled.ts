import { MeshError, fromWireError, type WireError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { laneName, addressOf, type TaskLane } from "../../transport/tasks/task-lane.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { allStopped } from "../../runtime/control/stopped-hosts.ts";
import { queryHosts } from "./host-query.ts";

/** The payload of a `find` request that only stalled hosts answer. */
export const STALLED = { stalled: true };

/** The answer of a host whose slots are all taken by finished tasks, because the broker refuses to store their results. */
export interface StalledHost {
  readonly instance: string;
  /** The broker's error for one of the refused results. */
  readonly error: WireError;
}

const FRESH_MS = 1_000;
const FRESH_IF_NONE_MS = 10_000;
const FRESH_FOR_EACH_MS = 500; // extra cache time per instance, since each instance receives every waiter's requests

/** Finds out why queued tasks are not being taken. A host keeps a task's slot until the result is recorded, so slots can run out. */
export class StalledHosts {
  readonly #runtime: Runtime;
  #hosts: Promise<ReadonlyMap<string, WireError>> | undefined;
  #untilMs = -Infinity;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Returns the error (`LIMIT_EXCEEDED` or `UNAUTHORIZED`) if all live hosts of a capability are stalled, or else undefined. */
  async reason(agent: string, capability: string): Promise<MeshError | undefined> {
    const { directory, link } = this.#runtime;
    const live = directory.candidates(agent, capability);
    if (live.length === 0 || !link.connected) return undefined;
    if (this.#hosts === undefined || nowMs() > this.#untilMs) {
      this.#untilMs = Infinity;
      this.#hosts = this.#ask();
    }
    const hosts = await this.#hosts;
    const errors = live.map(({ id }) => hosts.get(id));
    const [error] = errors;
    if (error === undefined || errors.includes(undefined)) return undefined;
    const { code, message, details } = fromWireError(error);
    const text = `All slots for ${agent}.${capability} are taken by tasks that have ended and whose results cannot be recorded. Once they can, the hosts take new tasks by themselves. ${message}`;
    return new MeshError(code, text, { details });
  }

  /** Returns an error if no live instance can fetch the task queued on `subject`. Undefined if one can, has it already, or none runs. */
  async unfetched(id: string, subject: string): Promise<MeshError | undefined> {
    const { agent, capability, priority, tenant } = addressOf(subject);
    const lane = laneName({ agent, capability, priority, tenant } as TaskLane);
    const live = this.#runtime.directory.candidates(agent, capability).map(({ info }) => info);
    let why = allStopped(live, "tasks", lane);
    if (why === undefined) return undefined;
    await queryHosts(this.#runtime, id, (_run, end) => {
      why = undefined;
      end();
    });
    return why;
  }

  async #ask(): Promise<ReadonlyMap<string, WireError>> {
    const hosts = new Map<string, WireError>();
    await queryHosts(this.#runtime, STALLED, (answer) => {
      const { instance, error } = answer as StalledHost;
      hosts.set(instance, error);
    });
    const instances = [...this.#runtime.directory.peers()].length;
    const quietMs = Math.max(FRESH_IF_NONE_MS, instances * FRESH_FOR_EACH_MS);
    this.#untilMs = nowMs() + (hosts.size > 0 ? FRESH_MS : quietMs);
    return hosts;
  }
}
