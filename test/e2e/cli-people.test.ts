import { agent, entity, journal, state } from "@plexus/core";
import { END, START, StateGraph, append, hostGraph } from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { plexus, startPlexus, type CliResult } from "../support/cli.ts";
import { useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();
const env = () => ({ PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name });
const run = (...args: string[]): Promise<CliResult> => plexus(args, { env: env() });
const tooWide = (text: string): string[] => text.split("\n").filter((line) => line.length > 100);

const Thing = z.object({ at: z.date(), big: z.bigint(), raw: z.instanceof(Uint8Array) });
const Vault = entity("vault", {
  partitions: 3,
  state: z.bigint(),
  initial: 0n,
  events: { stored: Thing },
  fold: { stored: (sum, { big }) => sum + big },
  commands: { put: { input: Thing, output: Thing } },
});
const Mill = agent("mill", {
  capabilities: {
    grind: { input: z.string(), output: z.string(), durable: { retry: { attempts: 1 } } },
  },
});

test("plexus alone invites, and its help has groups; neither loads a dependency", async () => {
  const hook = `import m from "node:module"; m.registerHooks({ resolve: (s, c, next) => { if (/^(node:|file:|[./])/.test(s)) return next(s, c); throw new Error(s); } });`;
  const light = {
    alone: true,
    env: { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(hook)}` },
  };
  const [alone, help] = await Promise.all([plexus([], light), plexus(["--help"], light)]);
  expect(alone.code).toBe(2);
  expect(alone.stderr).toMatch(/npx plexus init .*\n.*npx plexus dev .*\n.*npx plexus demo /);
  expect(help.stdout).toMatch(/^Start:\n[^]*^Give work:\n {2}call /m);
  expect(tooWide(alone.stderr + help.stdout)).toEqual([]);
});

test("an entity is called, watched and read, with dates, bigints and bytes in one form", async () => {
  const mesh = await meshes.join();
  const hosted = await mesh.host(Vault, {
    put: (thing, context) => {
      context.emit("stored", thing);
      return thing;
    },
  });
  await using tail = startPlexus(["tail"], env());
  const typed = '{"at":"2026-01-31T00:00:00.000Z","big":"7","raw":"AQI="}';
  const shown = "{ at: '2026-01-31T00:00:00.000Z', big: '7', raw: 'AQI=' }";
  const [called, keyless] = [
    await run("call", "vault", "put", typed, "--key", "a.b c"),
    await run("call", "vault", "put", typed),
  ];
  expect(called).toEqual({ code: 0, stdout: `${shown}\n`, stderr: "" });
  expect(keyless.stderr).toContain("say which one with --key");

  const thing = { at: new Date("2026-01-31"), big: 7n, raw: new Uint8Array([1, 2]) };
  await mesh.host(Mill, { grind: (text) => text });
  await vi.waitFor(async () => {
    await mesh.get(Vault, "\u001b[2J").put(thing);
    await tail.waitForLine(`vault(\\x1b[2J).put  ${shown}`, 200);
  }, 60_000);
  await mesh.get(Vault, "sent").put.send(thing);
  await (await mesh.tasks.submitByName("mill", "grind", "corn")).result();
  await tail.waitForLine(`vault(sent).put  ${shown}`);
  await tail.waitForLine(/ task +\S+ → mill\.grind {2}'corn'$/);
  await mesh.state(state("sacks", { schema: z.number() })).set("a b", 3);
  await mesh
    .journal(journal("days", { events: { ground: z.number() } }))
    .append("mon", { type: "ground", data: 3 });
  await tail.waitForLine(/ state +\S+ → sacks\(a b\) {2}3$/);
  await tail.waitForLine(/ journal +\S+ → days\(mon\) .*type: 'ground', data: 3/);
  await vi.waitFor(async () => {
    const stats = await run("agents", "stats", "mill", "--lifetime");
    expect(stats.stdout).toMatch(/^grind +task +1 +\S+\/s +0 .* 5 B +5 B$/m);
    expect(tooWide(stats.stdout)).toEqual([]);
  }, 60_000);

  const { sequence } = await mesh.entities.state("vault", "a.b c");
  await mesh.get(Vault, "a.b c").put(thing);
  const [now, then] = [
    await run("entity", "show", "vault", "a.b c"),
    await run("entity", "show", "vault", "a.b c", "--at", String(sequence), "--json"),
  ];
  expect(now.stdout).toBe("'14'\n");
  expect(JSON.parse(then.stdout)).toEqual({ entity: "vault", key: "a.b c", state: "7", sequence });

  await hosted[Symbol.asyncDispose]();
  const history = await run("entity", "history", "vault", "a.b c", "-n", "1", "--wide");
  expect(history.stdout).toContain(`put      stored  ${shown}\n`);
  expect(history.stderr).toBe("There are more: use --limit.\n");
  await expect(mesh.entities.state("vault", "a")).rejects.toMatchObject({ code: "NO_AGENT" });
  await expect(mesh.entities.state("mill", "a")).rejects.toThrow("It is an agent.");
});

test("lists of tasks fit 100 columns, and commands take the ids that they show", async () => {
  const mesh = await meshes.join();
  await mesh.host(Mill, { grind: () => Promise.reject(new Error("long ".repeat(50))) });
  const dead = await mesh.tasks.submitByName("mill", "grind", "a");
  await vi.waitFor(() => mesh.tasks.deadLetters.get(dead.id), 30_000);
  const later = await mesh.tasks.submitByName("mill", "grind", "b", { delay: "1h" });
  const [list, several] = [
    await run("task", "ls"),
    await run("task", "cancel", later.id.slice(0, 4)),
  ];
  expect(tooWide(list.stdout)).toEqual([]);
  expect(list.stdout).toMatch(new RegExp(`^${dead.id.slice(-8)} .* long.*…$`, "m"));
  expect(several.code).toBe(2);
  expect(several.stderr).toContain(`may be any of ${dead.id}, ${later.id}`);
  const [canceled, discarded] = [
    await run("task", "cancel", later.id.slice(-8), "--json"),
    await run("dlq", "discard", dead.id.slice(-8)),
  ];
  expect(JSON.parse(canceled.stdout)).toEqual({ canceled: later.id });
  expect(discarded.stdout).toBe(`discarded ${dead.id}\n`);
});

test("a graph is one row, its conversation reads as one, and its question says what it takes", async () => {
  const mesh = await meshes.join();
  const messages = append(z.object({ role: z.string(), text: z.string() }));
  const graph = new StateGraph({ messages }, { name: "chat" })
    .addNode("ask", (_, context) => {
      const when = context.interrupt("When?", z.date(), { name: "when" });
      return { messages: [{ role: "assistant", text: `In ${when.getUTCFullYear()}.` }] };
    })
    .addEdge(START, "ask")
    .addEdge("ask", END);
  await using _ = await hostGraph(mesh, graph.compile());
  const states = async () => (await mesh.agents.shards("workflow-chat")).map((one) => one.state);
  await expect.poll(async () => new Set(await states())).toEqual(new Set(["held"]));
  const [asked, agents] = [
    await run("workflow", "run", "chat", '{"messages":[{"role":"user","text":"Book it"}]}'),
    await run("agents", "ls"),
  ];
  expect(asked.stdout).toContain("ask asks: When?\n  takes a time, such as ");
  expect(agents.stdout).toBe("GRAPH  HOSTS\nchat   1\n");
  const short = /^thread \w+(\w{8})$/m.exec(asked.stderr)![1]!;
  const [list, shown, shards, all] = [
    await run("workflow", "ls"),
    await run("workflow", "show", "chat", short),
    await run("shards"),
    await run("agents", "ls", "--all"),
  ];
  expect(list.stdout).toContain(` ${short} `);
  expect(shown.stdout).toContain("messages:\n  user: Book it\n");
  expect(shards.stdout).toMatch(/^ENTITY .*\nworkflow-chat +\S+ +held +\d+\n$/);
  expect(all.stdout).toContain("workflow-chat");
  expect(tooWide(all.stdout)).toEqual([]);
  const { stdout } = await run("workflow", "resume", "chat", short, "--answer", "2031-05-01");
  expect(stdout).toBe("messages:\n  user: Book it\n  assistant: In 2031.\n");
});
