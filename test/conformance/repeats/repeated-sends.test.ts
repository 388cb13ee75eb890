import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { MeshError, agent } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph } from "@plexus/workflow";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { fired, gate, useMeshes } from "../../support/mesh.ts";
import { NODE_ON_SOURCES, startProcess } from "../../support/processes.ts";
import { sized } from "../../support/size.ts";
import { ACK_WAIT_MS, Cart, Orders, PLACES, SENDS, Till, WORKS } from "./program.ts";
import { hostShop, targetsOf, type Hooks, type Work } from "./program.ts";

const meshes = useMeshes();
const patiently = { timeout: 60_000, interval: 100 };
const STALLING_HOST = fileURLToPath(new URL("stalling-host.ts", import.meta.url));
const Mail = agent("mail", {
  capabilities: { send: { input: z.null(), output: z.void(), idempotent: true } },
});
const status = (code: number) => Object.assign(new Error(`HTTP ${code}`), { status: code });

const throwing = (failure: Error) => (): never => {
  throw failure;
};

interface Cell {
  readonly work: Work;
  readonly cause: string;
  /** Whether the execution is cut short inside its last effect, or after it. */
  readonly at: "inside" | "between";
  readonly stallMs: number;
}

/** The hosts of one cell. */
class Site {
  readonly struck = gate();
  isDone = false;
  readonly cell: Cell;
  readonly mesh: Mesh;

  constructor(cell: Cell, mesh: Mesh) {
    this.cell = cell;
    this.mesh = mesh;
  }

  /** Starts a host whose executions meet these faults, one each. */
  async host(...faults: ((mesh: Mesh, signal: AbortSignal) => unknown)[]) {
    const { work, at } = this.cell;
    const mesh = await meshes.join();
    const meet = (signal: AbortSignal) => (this.struck.open(), faults.shift()?.(mesh, signal));
    const hooks: Hooks = {
      strike: (signal) => at === "inside" && meet(signal),
      between: (signal) => at === "between" && meet(signal),
      done: () => void (this.isDone = true),
    };
    return hostShop(mesh, work, hooks);
  }

  async start(): Promise<void> {
    const { mesh, cell } = this;
    if (cell.work === "task") await mesh.submit(Till, "pay", null);
    else if (cell.work === "command") await mesh.get(Cart, "key").pay.send(null);
    else await mesh.publish(Orders, null);
  }

  async fail(...errors: Error[]): Promise<void> {
    await this.host(...errors.map(throwing));
    await this.start();
  }

  /** Retries dead letters until the handler has succeeded. */
  async finish(): Promise<void> {
    const { deadLetters } = this.mesh.tasks;
    const isDone = async () => {
      for (const { id } of await deadLetters.list()) await deadLetters.retry(id);
      return this.isDone;
    };
    await vi.waitUntil(isDone, patiently);
  }
}

const untilCanceled = (_: Mesh, signal: AbortSignal) =>
  fired(signal).then((why) => Promise.reject(why));

const ask = (mesh: Mesh) => mesh.questions.ask("Go on?", { key: "go" });

const CAUSES: Record<string, (site: Site) => Promise<void>> = {
  outage: (site) => site.fail(status(503)),
  stray: (site) => site.fail(status(503), status(500)),
  budget: (site) =>
    site.fail(new MeshError("BUDGET_EXCEEDED", "Spent.", { details: { renewsAt: Date.now() } })),
  "dead letter": (site) => site.fail(...Array.from({ length: 10 }, () => new TypeError("A bug."))),
  async drain(site) {
    const first = await site.host(untilCanceled);
    await site.start();
    await site.struck.opened;
    await site.host();
    await first[Symbol.asyncDispose]();
  },
  async parking(site) {
    const first = await site.host(ask);
    await site.start();
    const open = async () => (await site.mesh.questions.list()).questions;
    await expect.poll(open, patiently).toHaveLength(1);
    await site.host(ask);
    await first[Symbol.asyncDispose]();
    await site.mesh.questions.answer((await open())[0]!.id, true);
  },
  async halt(site) {
    const stopped = gate();
    await site.host((mesh, signal) => untilCanceled(mesh, signal).finally(() => stopped.open()));
    await site.start();
    await site.struck.opened;
    const whom = site.cell.work === "subscription" ? "*" : "shop";
    await site.mesh.halt(whom, { reason: "a drill" });
    await stopped.opened;
    await site.mesh.resume(whom);
  },
  async "hanging brokers"(site) {
    await site.mesh.host(Mail, { send: () => undefined });
    const ended = gate();
    await site.host(async (mesh) => {
      await meshes.broker.pause();
      await mesh
        .get(Mail)
        .send(null, { timeout: site.cell.stallMs })
        .finally(() => ended.open());
    });
    await site.start();
    await ended.opened;
    meshes.broker.resume();
  },
  stall: (site) => stall(site, () => sleep(site.cell.stallMs)),
};

/** Runs the work on a host that stalls until `meanwhile` has ended, while a second host starts. */
async function stall(site: Site, meanwhile: () => Promise<unknown>): Promise<void> {
  const { work, at } = site.cell;
  const command = [...NODE_ON_SOURCES, STALLING_HOST, meshes.broker.url, meshes.name, work, at];
  await using first = startProcess(command);
  const said = (word: string) => first.output.stdout.split("\n").includes(word);
  await expect.poll(() => said("ready"), patiently).toBe(true);
  await site.start();
  await expect.poll(() => said("stalls"), patiently).toBe(true);
  await site.host();
  await meanwhile();
  first.child.kill("SIGCONT");
  await expect.poll(() => said("has sent"), patiently).toBe(true);
  await expect.poll(() => (site.isDone ||= said("done")), patiently).toBe(true);
  first.child.kill("SIGTERM");
  await first.result;
}

/** Hosts the targets of one place. Returns a function that counts what each has executed. */
async function countAt(mesh: Mesh, place: Parameters<typeof targetsOf>[0]) {
  const to = targetsOf(place);
  const counts = { call: 0, command: 0, task: 0, event: 0, "plain-event": 0 };
  await Promise.all([
    mesh.host(to.call, { act: () => void counts.call++ }),
    mesh.host(to.command, {
      act: (_, context) => (counts.command++, context.emit("added", null)),
      look: () => undefined,
    }),
    mesh.host(to.task, { act: () => void counts.task++ }),
    mesh.subscribe(to.event, () => void counts.event++, { from: "all" }),
    mesh.subscribe(to["plain-event"], () => void counts["plain-event"]++),
  ]);
  return async () => ({
    ...counts,
    update: (await mesh.state(to.update).get("key", { consistency: "strong" }))?.value ?? 0,
    append: (await Array.fromAsync(mesh.journal(to.append).read())).length,
  });
}

const seed = Number(process.env["PLEXUS_SIM_SEED"] ?? 1);
const anyCell = fc.record({
  work: fc.constantFrom(...WORKS),
  at: fc.constantFrom("inside", "between"),
  stallMs: fc.noBias(fc.integer({ min: 100, max: 6 * ACK_WAIT_MS })),
});
/** At full size, each cause meets each kind of work. */
const FIXED = sized<Partial<Cell>[]>(
  [{}],
  WORKS.map((work) => ({ work })),
);
const cells: Cell[] = [];
for (const [row, cause] of Object.keys(CAUSES).entries()) {
  const drawn = await fc.sample(anyCell, { seed: seed + row, numRuns: FIXED.length });
  cells.push(...drawn.map((cell, n) => Object.assign({}, cell, { cause }, FIXED[n])));
}

test.each(cells)(
  "after $cause $at effects, each send of a $work is made once",
  { timeout: 180_000 },
  async (cell) => {
    const site = new Site(cell, await meshes.join());
    const counters = await Promise.all(PLACES.map((place) => countAt(site.mesh, place)));
    const countSafe = await countAt(site.mesh, "safe");
    await CAUSES[cell.cause]!(site);
    await site.finish();
    const wrong = async () => {
      const found: string[] = [];
      for (const [index, place] of PLACES.entries()) {
        const counts = await counters[index]!();
        for (const send of SENDS) {
          // A host that stalls records nothing before another one takes its work.
          const mayRepeat = send === "plain-event" || cell.cause === "stall";
          if (counts[send] === 0 || (counts[send] > 1 && !mayRepeat))
            found.push(`${place} ${send}: ${counts[send]} times`);
        }
      }
      return found;
    };
    await expect.poll(wrong, { timeout: sized(30_000, 5_000) }).toEqual([]);
    expect(await countSafe()).toMatchObject({ command: 1, task: 1, event: 1, append: 1 });
  },
);

test("a host that has lost its task in a stall makes none of its remaining sends", async () => {
  const cell = { work: "task", cause: "stall", at: "between", stallMs: 0 } as const;
  const site = new Site(cell, await meshes.join());
  const [, , , countLate] = await Promise.all(PLACES.map((place) => countAt(site.mesh, place)));
  await countAt(site.mesh, "safe");
  await stall(site, () => site.finish());
  await expect.poll(countLate!).toEqual(Object.fromEntries(SENDS.map((send) => [send, 1])));
}, 120_000);

test.each([
  ["by itself", false],
  ["in a task", true],
])("a node that is retried or polls %s repeats no call", async (_, isInTask) => {
  const mesh = await meshes.join();
  const calls = { outside: 0, open: 0, late: 0 };
  const call = (place: keyof typeof calls) => mesh.get(targetsOf(place).call).act(null);
  for (const place of ["outside", "open", "late"] as const)
    await mesh.host(targetsOf(place).call, { act: () => void calls[place]++ });
  const graph = new StateGraph({ note: z.string().optional() }, { name: "checkout" })
    .addNode(
      "pay",
      async (__, context) => {
        await call("outside");
        if (context.attempt < 3) throw status(500);
        await context.until(() => call("open").then(() => calls.open > 2), { every: "5ms" });
        await call("late");
        return {};
      },
      { retry: { attempts: 3, first: "1ms" } },
    )
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile();
  await mesh.host(Till, {
    async pay(__, { attempt }) {
      await graph.invoke({});
      if (attempt === 1) throw new Error("planned");
    },
  });
  await (isInTask ? (await mesh.submit(Till, "pay", null)).result() : graph.invoke({}));
  expect(calls).toEqual({ outside: 1, open: isInTask ? 4 : 3, late: 1 });
});
