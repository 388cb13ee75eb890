import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, topic } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { waitingLimit } from "../../packages/mesh/src/durable/workers/waiting-tasks.ts";
import { useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const KEEP_MS = 16_000;
const durable = { keep: KEEP_MS };
// Without the padding, the events would outlive the topic in the dispatcher's cache.
const schema = z.object({ site: z.string(), page: z.number(), padding: z.string() });
type Page = z.infer<typeof schema>;
const page = (site: string, n: number): Page => ({ site, page: n, padding: "x".repeat(5_000) });
const retry = { first: "200ms", max: "1s" } as const;
const both = (...texts: string[]) => texts.flatMap((one) => [`keyed ${one}`, `named ${one}`]);

function outage(retryAfter?: string): Error {
  const headers = retryAfter === undefined ? {} : { "retry-after": retryAfter };
  return new Error("The site is down.", { cause: new Response(null, { status: 503, headers }) });
}

test("a wait ends as a dead letter before an event behind it expires, and only then", async () => {
  const mesh = await meshes.join();
  const Keyed = topic("keyed.{site}", { schema, durable });
  const Unkeyed = topic("unkeyed", { schema, durable });
  const handled: string[] = [];
  const asked: string[] = [];
  let isOver = false;
  /** Only the first page of `broken` and `patient` fails, and every page of `down` and `lone`. */
  const read = (who: string) => (event: Page) => {
    const { site, page: n } = event;
    if (site === "patient" && n === 0) asked.push(who);
    const isDown = n === 0 || site === "down";
    if (isDown && !isOver) throw outage(site === "patient" ? "600" : undefined);
    handled.push(`${who} ${site} ${n}`);
  };
  const gathered = { topic: Keyed, where: { site: "broken" }, gather: { events: 2 } };
  const Reader = agent("reader", {
    capabilities: {
      keyed: { on: Keyed, durable: { retry } },
      unkeyed: { on: Unkeyed, durable: { retry } },
      group: { on: { ...gathered, from: "all" }, durable: { retry } },
    },
  });
  for (const site of ["broken", "down", "patient", "lone"]) {
    const name = `named-${site}`;
    await mesh.subscribe(Keyed, read("named"), { name, where: { site }, retry });
  }
  await mesh.host(Reader, {
    keyed: read("keyed"),
    unkeyed: read("unkeyed"),
    group: (pages) => pages.forEach(read("group")),
  });
  await mesh.publish(Keyed, page("lone", 0));
  await Promise.all(
    [0, 1, 2].flatMap((n) => [
      mesh.publish(Unkeyed, page("broken", n)),
      mesh.publish(Keyed, page("broken", n)),
      mesh.publish(Keyed, page("down", n)),
      mesh.publish(Keyed, page("patient", n)),
    ]),
  );
  await sleep(KEEP_MS + 1_000);
  isOver = true;

  const single = ["unkeyed broken 1", "unkeyed broken 2", "group broken 2", "keyed down 2"];
  const others = both("broken 1", "broken 2", "patient 1", "patient 2", "lone 0");
  await expect
    .poll(() => handled, { timeout: 20_000 })
    .toEqual(expect.arrayContaining([...single, ...others]));
  const letters = await mesh.tasks.deadLetters.list();
  // The first page of five lines and of the group, and two pages of both lines that are down. A
  // subscription keeps no copy of its last page, and so gives it up unless its attempts are used.
  await expect.poll(() => letters.length + +handled.includes("named down 2")).toBe(11);
  for (const { message } of letters) expect(message).toMatch(/ended early.*The site is down/);
  expect(asked.toSorted()).toEqual(["keyed", "named"]); // nobody has asked before Retry-After
}, 60_000);

test("an old backlog still waits briefly, as for a rate limit", async () => {
  const mesh = await meshes.join();
  const Old = topic("old", { schema, durable });
  for (const n of [0, 1]) await mesh.publish(Old, page("a", n));
  await sleep(KEEP_MS * 0.76);
  const seen: number[] = [];
  const quick = { retry: { first: 1, max: 1 } };
  const Reader = agent("reader", {
    capabilities: { read: { on: { topic: Old, from: "all" }, durable: quick } },
  });
  await mesh.host(Reader, {
    read({ page: n }) {
      if (seen.push(n) > 1) return;
      throw new MeshError("RATE_LIMITED", "Not now.", { details: { retryAfterMs: 1 } });
    },
  });
  await expect.poll(() => seen, { timeout: 10_000 }).toEqual([0, 0, 1]);
}, 60_000);

const ask = (mesh: Mesh) => (context: { id: string }) =>
  mesh.questions.ask("Print it?", { key: context.id });

test("no event expires behind a handler that waits for a person, also after a deploy", async () => {
  const { handlers } = waitingLimit;
  onTestFinished(() => void (waitingLimit.handlers = handlers));
  waitingLimit.handlers = 1;
  const Pages = topic("pages.{site}", { schema, durable });
  const on = (site: string) => ({ on: { topic: Pages, where: { site } } });
  const child = { input: z.string(), output: z.void(), durable: true } as const;
  const sites = ["asks", "loop", "parent", "late", "lone"] as const;
  const Desk = agent("desk", {
    capabilities: {
      asks: on("asks"),
      loop: on("loop"),
      parent: on("parent"),
      late: on("late"),
      lone: on("lone"),
      child,
    },
  });
  const Crowded = agent("crowded", { capabilities: { read: { on: Pages } } });
  const server = await models.server();
  const llm = await models.open({ groups: { default: { deployments: [deployment(server)] } } });
  server.next({ kind: "reply", toolCalls: [{ name: "print", input: {} }] });
  const print = tool("print", {
    description: "Prints",
    input: z.object({}),
    approve: true,
    run() {},
  });
  const handled = new Set<string>();
  const first =
    <C>(who: string, wait: (context: C) => Promise<unknown>) =>
    async ({ site, page: n }: Page, context: C) => {
      if (n === 0) await wait(context);
      handled.add(`${who} ${site} ${n}`);
    };
  const delegate = (mesh: Mesh) => async (context: { id: string }) =>
    (await mesh.submit(Desk, "child", context.id, { key: context.id })).result();
  async function release(): Promise<Mesh> {
    const mesh = await meshes.join();
    const asks = first("desk", ask(mesh));
    const onApproval = mesh.questions.approver({ from: "desk" });
    const request = { prompt: "Print it.", tools: [print] };
    await mesh.host(
      Desk,
      {
        asks,
        late: asks,
        lone: asks,
        loop: first("desk", (effects: TaskContext) =>
          llm.run("desk", request, { effects, key: ["loop"], onApproval }),
        ),
        parent: first("desk", delegate(mesh)),
        child: async (_, context) => void (await ask(mesh)(context)),
      },
      { drainTimeout: 1 },
    );
    const few = { drainTimeout: 1, taskConcurrency: 1 }; // all but one wait at the broker
    await mesh.host(Crowded, { read: first("crowded", ask(mesh)) }, few);
    return mesh;
  }
  const staff = await meshes.join();
  const open = async () => (await staff.questions.list()).questions;
  const old = await release();
  for (const site of sites) await staff.publish(Pages, page(site, 0));
  for (const site of ["asks", "loop", "parent"]) await staff.publish(Pages, page(site, 1));
  await expect.poll(open, { timeout: 10_000 }).toHaveLength(10);
  await release();
  await old.close();
  await sleep(KEEP_MS * 0.8);
  await staff.publish(Pages, page("late", 1)); // its handler has found nothing behind it by now

  const saved = ["desk", "crowded"].flatMap((who) =>
    sites.slice(0, 4).map((site) => `${who} ${site} 1`),
  );
  await expect.poll(() => handled, { timeout: 30_000 }).toEqual(new Set(saved));
  const letters = await staff.tasks.deadLetters.list();
  expect(letters.map(({ message }) => /ended early/.test(message))).toEqual(saved.map(() => true));
  // The questions of both lone events stay, and that of the child task.
  await expect.poll(open).toHaveLength(3);
  for (const { id } of await open()) await staff.questions.answer(id, true);
  await expect
    .poll(() => [...handled], { timeout: 10_000 })
    .toEqual(expect.arrayContaining(["desk lone 0", "crowded lone 0"]));
}, 90_000);
