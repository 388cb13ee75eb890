import { fileURLToPath } from "node:url";
import { MeshError, agent, entity, role, state, topic } from "@plexus/core";
import { forward } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { Round } from "../../../packages/gateway/src/forward/round.ts";
import { waitingLimit } from "../../../packages/mesh/src/durable/tasks/workers/waiting-tasks.ts";
import { plexus } from "../../support/cli.ts";
import { gate, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { NODE_ON_SOURCES, startProcess } from "../../support/processes.ts";
import { startSecured } from "../../support/secured.ts";
import { streamsWith } from "../../support/streams-with.ts";
import { Adder, Sums } from "./dying-host.ts";
import { startService, type Work } from "./service.ts";

const t = useMeshes();
const PATIENTLY = { timeout: 30_000 };
const retry = { attempts: 2, first: "10ms", max: "10ms" } as const;
const job = { input: z.string(), output: z.unknown(), durable: { retry } };
const Orders = topic("orders.{id}", { schema: z.object({ id: z.string() }), durable: true });
const Shop = agent("shop", { capabilities: { run: job, take: { on: Orders } } });
const Packer = agent("packer", { capabilities: { pack: job } });
const Stock = entity("stock", {
  state: z.number(),
  initial: 0,
  events: { added: z.number() },
  fold: { added: (count, more) => count + more },
  commands: { add: { input: z.number(), output: z.number() } },
  partitions: 1,
});

/** Makes a keyed request as the Python package does, which first looks at the records. */
async function step(work: Work, route: string, key: unknown[], request: object = {}) {
  const fields = request as Record<string, unknown>;
  const known = work.records.find(
    (one) =>
      one.route === route &&
      JSON.stringify(one.key) === JSON.stringify(key) &&
      Object.entries(one.request ?? {}).every(([name, value]) => fields[name] === value),
  );
  return known?.response ?? work.host(route, { key, ...request });
}

async function add(work: Work, id: string, more: number, name = "sums"): Promise<unknown> {
  const target = { state: name, id };
  let found = await step(work, "/updates/start", ["add"], target);
  while (!found.done) {
    const value = Number(found.value) + more;
    found = await work.host("/updates/finish", { ...target, key: ["add"], value });
  }
  return found.value;
}

async function hosted(handle: (work: Work) => unknown) {
  const [mesh, service] = await Promise.all([t.join(), startService(handle)]);
  const handler = forward(service.url, { calls: [Packer], states: [Sums], entities: [Stock] });
  const host = () =>
    mesh.host(Shop, { run: handler, take: handler }, { taskConcurrency: 1, drainTimeout: "20s" });
  return { ...service, mesh, host, instance: await host() };
}

async function nextQuestion(mesh: Mesh) {
  const list = async () => (await mesh.questions.list()).questions;
  await expect.poll(list, { ...PATIENTLY, interval: 10 }).toHaveLength(1);
  return (await list())[0]!;
}

describe("tasks", () => {
  test("children start in one round, have the tenant, and need the parent's only slot", async () => {
    const all = gate();
    let started = 0;
    const { mesh, seen } = await hosted(async (work) => {
      if (work.input !== "order") return { output: `${String(work.input)} for ${work.tenant}` };
      const child = (n: number) => {
        const request = { agent: "packer", capability: "pack", input: String(n) };
        return step(work, "/tasks", ["box", n], request);
      };
      const boxes = upTo(20).map(child);
      await Promise.allSettled(boxes);
      const outputs = (await Promise.all(boxes)).map(({ output }) => output);
      const own = { agent: "shop", capability: "run", input: outputs.join("") };
      return step(work, "/tasks", ["label"], own);
    });
    const pack = async (n: string) => {
      if (++started === 20) all.open();
      await all.opened;
      return n.at(-1);
    };
    await mesh.host(Packer, { pack }, { taskConcurrency: 32 });
    const task = await mesh.submit(Shop, "run", "order", { tenant: "north" });
    expect(await task.result()).toBe(`${"0123456789".repeat(2)} for north`);
    expect(started).toBe(20);
    expect(seen.length).toBeLessThanOrEqual(5);
  });

  test("a child's failure is the service's to handle, and other targets are refused", async () => {
    const { mesh } = await hosted(async ({ post }) => {
      const codeOf = async (route: string, body: object) =>
        ((await (await post(route, body)).json()) as { error: { code: string } }).error.code;
      const output = [
        await codeOf("/tasks", { key: "a", agent: "bank", capability: "pay" }),
        await codeOf("/commands", { key: "b", entity: "stock", id: "x", command: "toString" }),
        await codeOf("/updates/start", { key: "c", state: "secrets", id: "x" }),
        await codeOf("/tasks", { key: "d", agent: "packer", capability: "pack", input: "" }),
      ];
      return { output };
    });
    await mesh.host(Packer, { pack: () => Promise.reject(new MeshError("CONFLICT", "Sold out.")) });
    const codes = await (await mesh.submit(Shop, "run", "")).result();
    expect(codes).toEqual(["UNAUTHORIZED", "UNAUTHORIZED", "UNAUTHORIZED", "CONFLICT"]);
  });

  test("a refusal that the service passes on keeps the details that hide it from outsiders", async () => {
    const { mesh } = await hosted(async ({ post, response }) => {
      const request = { key: "box", agent: "packer", capability: "pack", input: "" };
      const refused = await post("/tasks", request);
      response.writeHead(refused.status).end(await refused.text());
    });
    const details = { model: "private-model", kind: "request" };
    const refusal = new MeshError("CONFLICT", "The provider's words.", {
      details,
      retryable: false,
    });
    await mesh.host(Packer, { pack: () => Promise.reject(refusal) });
    const result = (await mesh.submit(Shop, "run", "")).result();
    await expect(result).rejects.toMatchObject({ code: "CONFLICT", details });
  });

  test("a call of a durable capability is a task, whose effects are recorded", async () => {
    const { mesh } = await hosted(({ host }) =>
      host("/calls", { agent: "packer", capability: "pack", input: "" }),
    );
    let wraps = 0;
    await mesh.host(Packer, {
      async pack(_, context) {
        await context.effect("wrap", () => ++wraps);
        if (context.attempt === 1) throw new Error("The tape has run out.");
        return wraps;
      },
    });
    expect(await (await mesh.submit(Shop, "run", "")).result()).toBe(1);
  });
});

describe("updates and commands", () => {
  test("each takes effect once, beside other writers and through a retry", async () => {
    const mesh = await t.join();
    const { url } = await startService(async (work) => {
      await add(work, "all", Number(work.input));
      const request = { entity: "stock", id: "bolts", command: "add", input: work.input };
      const answer = await step(work, "/commands", ["count"], request);
      if (work.attempt === 1) throw new Error("A bug.");
      return answer;
    });
    await mesh.host(Stock, { add: (n, context) => (context.emit("added", n), context.state) });
    for (const one of [mesh, await t.join()])
      await one.host(Adder, { add: forward(url, { states: [Sums], entities: [Stock] }) });
    const tasks = await Promise.all(
      upTo(8).map((n) => mesh.submit(Adder, "add", 2 ** n, { retry })),
    );
    await Promise.all(tasks.map((task) => task.result()));
    expect((await mesh.state(Sums).get("all"))?.value).toBe(255);
    expect(await mesh.get(Stock, "bolts").add(0)).toBe(255);
  });

  test("an update is not repeated if its host is killed before it has recorded it", async () => {
    const mesh = await t.join();
    const { url } = await startService(async (work) => ({ output: await add(work, "all", 7) }));
    const program = fileURLToPath(new URL("dying-host.ts", import.meta.url));
    await using dying = startProcess([...NODE_ON_SOURCES, program, t.broker.url, t.name, url]);
    const task = await mesh.submit(Adder, "add", 7);
    expect((await dying.result).code).toBeNull();
    for (const _ of upTo(40)) await mesh.state(Sums).update("all", (sum) => sum! + 100);
    await mesh.host(Adder, { add: forward(url, { states: [Sums] }) });
    expect(await task.result()).toBe(7);
    expect((await mesh.state(Sums).get("all"))?.value).toBe(4_007);
  });
});

describe("waits", () => {
  test("a sleep holds no slot, and a new host neither restarts nor skips it", async () => {
    const { mesh, seen, instance, host } = await hosted(async (work) => {
      if (work.input === "long") await step(work, "/sleep", ["nap"], { duration: 2_000 });
      return { output: Date.now() };
    });
    const begun = Date.now();
    const task = await mesh.submit(Shop, "run", "long");
    await (await mesh.submit(Shop, "run", "short")).result();
    await instance.drain();
    expect(seen.map(({ input }) => input)).toEqual(["long", "short"]);
    await host();
    expect(await task.result()).toBeGreaterThanOrEqual(begun + 2_000);
    const effects = await mesh.tasks.effects(task.id, "shop");
    expect(effects.map(({ name }) => name)).toEqual(["sleep:nap"]);
  });

  test.for([{}, { prefer: "respond-async" }])(
    "short waits after finished steps do not repeat those steps, with the headers %o",
    async (headers) => {
      // The host's timer for keeping a round never fires, so the machine's speed decides nothing.
      const keepFor = Reflect.get(Round.prototype, "keepFor");
      using keeping = vi.spyOn(Round.prototype, "keepFor");
      keeping.mockImplementation(function (this: Round, ...given) {
        using _ = vi.spyOn(globalThis, "setTimeout").mockReturnValue(undefined as never);
        return keepFor.apply(this, given);
      });
      const { mesh, seen } = await hosted(async (work) => {
        const effect = async (n: number) => {
          if ((await step(work, "/effects/start", ["step", n])).done) return;
          await work.host("/effects/finish", { key: ["step", n], result: n });
        };
        await Promise.all(upTo(3).map(effect));
        for (const n of upTo(3))
          for (;;) {
            const response = await work.post("/sleep", { key: ["nap", n], duration: 80 }, headers);
            if (!response.ok) throw new Error("The round has ended.");
            if (!((await response.json()) as { waiting?: true }).waiting) break;
            await work.host("/wait", { idle: true });
          }
        return { output: "rested" };
      });
      expect(await (await mesh.submit(Shop, "run", "")).result()).toBe("rested");
      expect(seen).toHaveLength(1);
    },
  );

  test("a sleep is no question to the task's submitter", async () => {
    const { mesh } = await hosted(async (work) => {
      await step(work, "/sleep", ["nap"], { duration: 300 });
      return {};
    });
    const events = await Array.fromAsync((await mesh.submit(Shop, "run", "")).events());
    expect(events.map(({ type }) => type)).not.toContain("asked");
  });

  test("a branch goes on after its sleep, while a question with a reminder is open", async () => {
    const { mesh } = await hosted(async (work) => {
      const question = step(work, "/questions", ["ship"], { question: "Ship?", remind: 1_000 });
      const nap = step(work, "/sleep", ["nap"], { duration: 50 });
      await Promise.allSettled([question, nap]);
      await nap;
      await step(work, "/tasks", ["box"], { agent: "packer", capability: "pack", input: "" });
      return { output: (await question).by };
    });
    const packed = gate();
    await mesh.host(Packer, { pack: () => packed.open() });
    const task = await mesh.submit(Shop, "run", "");
    await packed.opened;
    await expect
      .poll(async () => (await nextQuestion(mesh)).reminders, PATIENTLY)
      .toBeGreaterThan(0);
    await mesh.questions.answer((await nextQuestion(mesh)).id, true, { by: "grace" });
    expect(await task.result()).toBe("grace");
  });

  test("surplus sleepers wait at the broker without an attempt, whatever their policy", async () => {
    const { handlers } = waitingLimit;
    onTestFinished(() => void (waitingLimit.handlers = handlers));
    waitingLimit.handlers = 1;
    const mesh = await t.join();
    let starts = 0;
    const durable = { retry: { attempts: 1, wait: 0 } };
    const Napper = agent("napper", { capabilities: { nap: { ...job, durable, timeout: "1s" } } });
    await mesh.host(
      Napper,
      {
        async nap(_, context) {
          starts++;
          const begun = await context.effect("nap", () => Date.now());
          await context.sleep("nap", "1500ms");
          return Date.now() - begun >= 1_500;
        },
      },
      { taskConcurrency: 1 },
    );
    const tasks = await Promise.all(upTo(4).map(() => mesh.submit(Napper, "nap", "")));
    expect(await Promise.all(tasks.map((task) => task.result()))).toEqual([true, true, true, true]);
    expect(starts).toBeGreaterThan(4);
  });
});

/** Asks as a service that goes on beside an open question. */
async function ask({ post }: Work, key: string) {
  const response = await post("/questions", { key, question: key }, { prefer: "respond-async" });
  return (await response.json()) as { answer?: unknown };
}

async function approve(mesh: Mesh, text: string) {
  const find = async () => (await mesh.questions.list()).questions.find((one) => one.text === text);
  await expect.poll(find, PATIENTLY).toBeDefined();
  await mesh.questions.answer((await find())!.id, true);
}

describe("branches beside a wait", () => {
  test("a wait that starts after the service was idle also wakes it", async () => {
    const { mesh } = await hosted(async (work) => {
      await ask(work, "never");
      if (work.records.length === 0) await work.post("/wait", { idle: true });
      return { output: (await ask(work, "late")).answer };
    });
    const task = await mesh.submit(Shop, "run", "");
    await approve(mesh, "late");
    expect(await task.result({ timeout: "20s" })).toBe(true);
  });

  test("an idle request that a woken branch has overtaken does not end the execution", async () => {
    const { mesh } = await hosted(async (work) => {
      for (const key of ["never", "soon"]) await ask(work, key);
      await approve(mesh, "soon");
      await work.host("/wait", { idle: false });
      await ask(work, "soon");
      return { output: await work.host("/wait", { idle: true }) };
    });
    const task = await mesh.submit(Shop, "run", "");
    const ended = [{ route: "/questions", key: ["soon"] }];
    expect(await task.result({ timeout: "20s" })).toEqual({ ended });
  });
});

describe("records", () => {
  test("events that have submitted and updated wait at the broker for their answers", async () => {
    const { handlers } = waitingLimit;
    onTestFinished(() => void (waitingLimit.handlers = handlers));
    waitingLimit.handlers = 1;
    const shipped: unknown[] = [];
    const { mesh } = await hosted(async (work) => {
      await step(work, "/tasks", ["box"], { agent: "packer", capability: "pack", input: "" });
      await add(work, "all", 1);
      await step(work, "/questions", ["ship"], { question: "Ship?" });
      shipped.push(work.event!.key);
      return {};
    });
    let boxes = 0;
    await mesh.host(Packer, { pack: () => ++boxes });
    for (const id of "abcd") await mesh.publish(Orders, { id });
    const open = async () => (await mesh.questions.list()).questions;
    await expect.poll(open, PATIENTLY).toHaveLength(4);
    for (const { id } of await open()) await mesh.questions.answer(id, true);
    await expect.poll(() => shipped, PATIENTLY).toHaveLength(4);
    expect([boxes, (await mesh.state(Sums).get("all"))?.value]).toEqual([4, 4]);
  });

  test("replay --open follows a service past its update, up to its sleep", async () => {
    const mesh = await t.join();
    const sums: unknown[] = [];
    const { url, seen } = await startService(async (work) => {
      sums.push(await add(work, "all", 3));
      return step(work, "/sleep", ["nap"], { duration: "1h" });
    });
    await mesh.host(Adder, { add: forward(url, { states: [Sums] }) });
    const task = await mesh.submit(Adder, "add", 3);
    await expect.poll(() => mesh.tasks.effects(task.id, "adder"), PATIENTLY).toHaveLength(1);
    const program = fileURLToPath(new URL("adder-program.ts", import.meta.url));
    const env = { PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.name, SERVICE: url };
    const args = ["replay", "--open", "--json", "adder", "--definition", program];
    const { stdout } = await plexus(args, { env, alone: true });
    expect(JSON.parse(stdout)).toMatchObject({ verdict: "continues", tried: 1, findings: [] });
    expect([sums, seen[1]!.records]).toEqual([[3, 3], []]);
  });

  test("a new execution gets the finished steps, and asks only for what is new", async () => {
    const asked: string[] = [];
    let words = "Go on?";
    const done = gate();
    const { mesh, host, instance } = await hosted(async (given) => {
      const work: Work = {
        ...given,
        host: (path, body) => (asked.push(path), given.host(path, body)),
      };
      if (!(await step(work, "/effects/start", ["open"])).done)
        await work.host("/effects/finish", { key: ["open"], result: 1 });
      await add(work, "all", 1);
      await step(work, "/tasks", ["box"], { agent: "packer", capability: "pack", input: "" });
      for (const n of upTo(4))
        await step(work, "/questions", ["go", n], { question: n === 0 ? words : `${n}?` });
      done.open();
      return {};
    });
    await mesh.host(Packer, { pack: () => null });
    await mesh.publish(Orders, { id: "a" });
    let running = instance;
    const answerWhileAway = async () => {
      const { id, text } = await nextQuestion(mesh);
      await running.drain();
      await mesh.questions.answer(id, true);
      asked.length = 0;
      if (text === "3?") words = "Continue?";
      running = await host();
    };
    for (const _ of upTo(3)) {
      await answerWhileAway();
      await nextQuestion(mesh);
      expect(asked).toEqual(["/questions", "/questions"]);
    }
    await answerWhileAway();
    const reworded = await nextQuestion(mesh);
    expect(reworded.text).toBe("Continue?");
    await mesh.questions.answer(reworded.id, true);
    await done.opened;
    expect((await mesh.state(Sums).get("all"))?.value).toBe(1);
  });

  test("nothing of a confidential step is stored in the clear, and a role that only calls still calls", async () => {
    const protection = "confidential";
    const Vault = agent("vault", { protection, capabilities: { open: job } });
    const Codes = state("codes", { protection, schema: z.number() });
    const rights = { hosts: [Shop], submits: [Vault], calls: [Packer], writes: [Codes] };
    await using secured = await startSecured(
      [role("shop", rights), role("vault", { hosts: [Vault] })],
      { log: silent },
    );
    const [admin, mesh] = [await secured.join("ops", "admin"), await secured.join("shop", "shop")];
    await admin.host(Vault, { open: (text) => `${text} opened` });
    await admin.host(Packer, { pack: () => "packed" });
    await mesh.agents.waitFor(Packer);
    const { url } = await startService(async (work) => {
      const request = { agent: "vault", capability: "open", input: "combination" };
      const output = [
        await add(work, "combination", 1, "codes"),
        (await step(work, "/tasks", ["open"], request)).output === "combination opened",
        (await work.host("/calls", { agent: "packer", capability: "pack", input: "" })).output,
      ];
      await step(work, "/sleep", ["nap"], { duration: 300 });
      return { output };
    });
    const handler = forward(url, { calls: [Vault, Packer], states: [Codes] });
    await mesh.host(Shop, { run: handler, take: handler });
    expect(await (await admin.submit(Shop, "run", "")).result()).toEqual([1, true, "packed"]);
    const streams = await streamsWith(
      "combination",
      secured.url,
      await secured.issue("disk", "admin"),
    );
    expect(streams.filter((name) => /effect/i.test(name))).toEqual([]);
  });
});

test("the service sees its deadline, reports progress, and gives up with a final error", async () => {
  const seenProgress = gate();
  const { mesh, seen } = await hosted(async ({ host }) => {
    await host("/progress", { value: 0.5, note: "half" });
    await seenProgress.opened;
    await host("/effects/start", { key: "print" });
    await host("/effects/finish", { key: "print", error: "a set is no JSON", final: true });
    return {};
  });
  const task = await mesh.submit(Shop, "run", "", { deadline: "1h" });
  await expect.poll(() => task.status(), PATIENTLY).toMatchObject({ progress: 0.5, note: "half" });
  seenProgress.open();
  await expect(task.result()).rejects.toMatchObject({ code: "UNENCODABLE" });
  expect(seen).toHaveLength(1);
  expect((Date.parse(seen[0]!.deadline!) - Date.now()) / 3_600_000).toBeCloseTo(1, 1);
});
