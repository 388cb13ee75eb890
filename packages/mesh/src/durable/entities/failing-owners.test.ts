import { setTimeout as sleep } from "node:timers/promises";
import { partitionOf } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { PatientAccount, accountHandlers } from "../../../../../test/support/account.ts";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();
const PATIENTLY = { timeout: 60_000, interval: 150 };
const PARTITIONS = PatientAccount.partitions;
const keys = upTo(40).map((n) => `key ${n}`);

type Fault = "throws" | "hangs" | "lies";

/** Three owners of accounts. */
class Owners {
  readonly faults: (Fault | undefined)[] = [undefined, undefined, undefined];
  /** Keys that fail wherever they are. */
  poison = new Set<string>();
  readonly instances: string[] = [];
  readonly caller: Mesh;

  constructor(caller: Mesh) {
    this.caller = caller;
  }

  static async host(): Promise<Owners> {
    const owners = new Owners(await meshes.join());
    const hosts = upTo(3).map(async (i) => {
      const mesh = await meshes.join();
      const hosted = await mesh.host(PatientAccount, {
        ...accountHandlers,
        deposit: async (input, context) => {
          const fault = owners.faults[i];
          if (fault === "hangs") await new Promise(() => undefined);
          if (fault === "lies") return "nonsense" as never;
          if (fault || owners.poison.has(context.key)) throw new Error("no API key");
          return accountHandlers.deposit(input, context);
        },
      });
      owners.instances[i] = hosted.info.instance;
    });
    await Promise.all(hosts);
    await shared(owners);
    return owners;
  }

  /** How many partitions each has. */
  async counts(): Promise<number[]> {
    const shards = await this.caller.agents.shards(PatientAccount);
    return this.instances.map(
      (id) => shards.filter(({ owner, state }) => owner === id && state === "held").length,
    );
  }

  /** Of each partition: it rises when the partition moves. */
  async epochs(): Promise<(number | undefined)[]> {
    return (await this.caller.agents.shards(PatientAccount)).map(({ epoch }) => epoch);
  }
}

/** Waits until each owner has its share. */
async function shared(owners: Owners): Promise<void> {
  await vi.waitFor(async () => {
    const counts = await owners.counts();
    expect(Math.min(...counts)).toBeGreaterThan(1);
    expect(counts.reduce((sum, count) => sum + count, 0)).toBe(PARTITIONS);
  }, PATIENTLY);
}

/**
 * Deposits steadily, a few at a time, until it is ended.
 * @param timeoutMs a command that misses it counts against its owner, also if only the machine is slow
 */
function load(mesh: Mesh, timeoutMs = 30_000): { failed: number } & AsyncDisposable {
  const stop = new AbortController();
  const all = { failed: 0, [Symbol.asyncDispose]: end };
  const work = upTo(4).map(async (lane) => {
    for (let n = lane; !stop.signal.aborted; n += 4) {
      const account = mesh.get(PatientAccount, keys[n % keys.length]!);
      const deposit = { cents: 1, note: `${n}` };
      await account.deposit(deposit, { timeout: timeoutMs }).catch(() => all.failed++);
      await sleep(sized(20, 2));
    }
  });
  async function end(): Promise<void> {
    stop.abort();
    await Promise.all(work);
  }
  return all;
}

test("an owner that fails commands has no partitions soon, and its share again soon after it works", async () => {
  const owners = await Owners.host();
  await using calls = load(owners.caller);
  owners.faults[1] = "throws";
  await vi.waitFor(async () => expect((await owners.counts())[1]).toBe(0), PATIENTLY);
  owners.faults[1] = undefined;
  await shared(owners);
  calls.failed = 0;
  await sleep(300);
  expect(calls.failed).toBe(0);
});

test("so has one that does not end commands, or answers outside their contract", async () => {
  const owners = await Owners.host();
  await using _ = load(owners.caller, 1_000);
  owners.faults.splice(0, 2, "hangs", "lies");
  const emptied = new Set<number>(); // not always at the same time: each is tried again now and then
  await vi.waitFor(async () => {
    for (const [owner, count] of (await owners.counts()).entries()) {
      if (count === 0) emptied.add(owner);
    }
    expect([...emptied].toSorted((a, b) => a - b)).toEqual([0, 1]);
  }, PATIENTLY);
});

test("once an owner says that it fails, durable commands wait for one that works", async () => {
  const owners = await Owners.host();
  const { caller, instances } = owners;
  await using _ = load(caller);
  owners.faults[1] = "throws";
  const isKnown = () =>
    caller.agents("account").some(({ instance, failing }) => instance === instances[1] && failing);
  await expect.poll(isKnown).toBe(true);
  const sent = keys.map((key) =>
    caller.get(PatientAccount, key).deposit.send({ cents: 1, note: instances[1]! }),
  );
  const results = (await Promise.all(sent)).map((one) => one.result());
  expect((await Promise.allSettled(results)).filter(({ status }) => status === "rejected")).toEqual(
    [],
  );
});

test("nothing moves where every owner fails, or a single partition does", async () => {
  const owners = await Owners.host();
  await using _ = load(owners.caller);
  const before = await owners.epochs();
  owners.poison = new Set(keys.filter((key) => partitionOf(key, PARTITIONS) === 3));
  await sleep(2_000);
  expect(await owners.epochs()).toEqual(before);
  owners.faults.fill("throws");
  await sleep(3_000);
  expect(await owners.epochs()).toEqual(before);
});
