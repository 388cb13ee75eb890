import { connect, type ConnectOptions, type InstanceInfo, type Mesh } from "@plexus/mesh";
import { afterAll, beforeAll, expect } from "vitest";
import { silent, upTo } from "../../support/mesh.ts";
import { Clerk } from "./agents/contract.ts";
import { startCluster, type ContainerCluster } from "./cluster.ts";
import type { Container, ContainerSpec } from "./container.ts";
import type { Images } from "./images.ts";
import { countRecorded, startWork, type Outcome, type Work } from "./work.ts";

/** What has gone wrong. */
export interface Damage extends Outcome {
  /** Results in the stream, of all tasks so far, less these tasks. */
  readonly recordedTooMany: number;
}

/** For what must happen, however long a busy machine takes. */
export const PATIENTLY = { timeout: 60_000, interval: 100 };

export const NOTHING: Damage = { failedCalls: [], lost: [], recordedTwice: [], recordedTooMany: 0 };

/** Brokers and clerks in containers, shared by the tests of a file. */
export interface ClusterFixture {
  readonly cluster: ContainerCluster;
  readonly mesh: Mesh;
  readonly clerks: Container[];
  /** Joins a mesh from this machine. */
  join(options?: ConnectOptions): Promise<Mesh>;
  startClerk(options?: Pick<ContainerSpec, "env" | "healthEveryMs">): Promise<Container>;
  /** Names of the clerks that are in the mesh. */
  present(): string[];
  /** Starts a clerk again, and resolves when its new instance is in the mesh, where a killed one is listed for a while. */
  restart(clerk: Container): Promise<void>;
  /** Sees to it that not all clerks are connected to one broker. */
  spread(): Promise<void>;
  /** Calls and submits tasks while `broken` breaks something, and tells what has gone wrong: hopefully {@link NOTHING}. */
  workThrough(
    call: (caller: Mesh) => Promise<unknown>,
    broken: (work: Work) => Promise<void>,
  ): Promise<Damage>;
}

/** Starts them before the first test of a file and removes them after the last one. */
export function useCluster(images: Images | undefined, clerks: number): ClusterFixture {
  let cluster: ContainerCluster;
  let mesh: Mesh;
  let reader: Mesh;
  let started = 0;
  const works: Work[] = [];
  const all: Container[] = [];
  const join: ClusterFixture["join"] = (options) =>
    connect({ servers: cluster.urls, http: false, log: silent, ...options });
  const present = () => mesh.agents(Clerk).map(({ name }) => name);
  const startClerk: ClusterFixture["startClerk"] = (options = {}) =>
    cluster.startAgent(`clerk-${++started}`, ["agents/clerk.ts"], { until: /^ready/, ...options });
  const restart: ClusterFixture["restart"] = async (clerk) => {
    const known = new Set(mesh.agents(Clerk).map(({ instance }) => instance));
    const isNew = ({ name, instance }: InstanceInfo) => name === clerk.name && !known.has(instance);
    await clerk.restart();
    await expect.poll(() => mesh.agents(Clerk).some(isNew), PATIENTLY).toBe(true);
  };

  beforeAll(async () => {
    if (images === undefined) return;
    cluster = await startCluster(images);
    all.push(...(await Promise.all(upTo(clerks).map(() => startClerk()))));
    [mesh, reader] = [await join(), await join()];
    await mesh.agents.waitFor(Clerk, { instances: clerks, timeout: "60s" });
  }, 240_000);
  afterAll(async () => {
    await mesh?.close();
    await reader?.close();
    await cluster?.[Symbol.asyncDispose]();
  });

  return {
    get cluster() {
      return cluster;
    },
    get mesh() {
      return mesh;
    },
    clerks: all,
    join,
    startClerk,
    present,
    restart,
    async spread() {
      while ((await cluster.connections("clerk-")).includes(all.length)) {
        await all[0]!.stop(30);
        await restart(all[0]!);
      }
    },
    async workThrough(call, broken) {
      await using work = startWork(mesh, call);
      works.push(work); // if this test fails, the next still knows of its tasks
      await work.progress(50);
      await broken(work);
      await work.progress(50);
      const damage = await work.finish(reader);
      const tasks = works.reduce((sum, one) => sum + one.tasks, 0);
      // A broker that has just come back may answer with less than there is; what is too much, or missing for good, stays so.
      let recordedTooMany = 0;
      const count = async () => (recordedTooMany = (await countRecorded(cluster, mesh)) - tasks);
      await expect.poll(count, PATIENTLY).toBeGreaterThanOrEqual(0);
      return { ...damage, recordedTooMany };
    },
  };
}
