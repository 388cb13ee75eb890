import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { hostGraph, type RunResult, type StateSnapshot, type StreamItem } from "@plexus/workflow";
import { afterAll, afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import {
  PLEXUS,
  plexus,
  startPlexus,
  startShared,
  type CliResult,
  type SharedProcess,
} from "../support/cli.ts";
import { useMeshes } from "../support/mesh.ts";
import { startProcess } from "../support/processes.ts";
import { held, pair, release } from "./fixtures/graphs.ts";

const file = join(import.meta.dirname, "fixtures", "graphs.ts");
const TIMEOUT_MS = 60_000; // of what happens for sure

const HOSTS = {
  held: (mesh: Mesh) => hostGraph(mesh, held),
  pair: (mesh: Mesh) => hostGraph(mesh, pair),
  release: (mesh: Mesh) => hostGraph(mesh, release.compile()),
};
type Name = keyof typeof HOSTS;

const meshes = useMeshes();
let folder = "";
let started: SharedProcess[] = [];

// The files that let runs go on must outlast their test, whose hosts drain after it.
const folders = await mkdtemp(join(tmpdir(), "plexus-workflow-"));
afterAll(() => rm(folders, { recursive: true, force: true }));
beforeEach(async () => {
  folder = await mkdtemp(join(folders, "test-"));
});
afterEach(async () => {
  await Promise.all(started.map((process) => process[Symbol.asyncDispose]()));
  started = [];
});

const env = () => ({
  PLEXUS_SERVERS: meshes.broker.url,
  PLEXUS_MESH: meshes.name,
  NO_COLOR: "1",
});

function run(...args: string[]): Promise<CliResult> {
  return plexus(["workflow", ...args], { env: env(), alone: false });
}

function start(...args: string[]): SharedProcess {
  const process = startShared(["workflow", ...args], env());
  started.push(process);
  return process;
}

/** Writes a module that exports only this one of the graphs. */
async function moduleOf(name: Name): Promise<string> {
  const module = join(folder, `${name}.mjs`);
  await writeFile(module, `export { ${name} } from ${JSON.stringify(file)};`);
  return module;
}

async function serve(name: Name): Promise<SharedProcess> {
  const server = start("serve", await moduleOf(name));
  await server.waitForLine(`Hosting ${name} in mesh `, TIMEOUT_MS);
  return server;
}

/** Hosts graphs in this process, for a test that does nothing to their host. */
async function host(...names: Name[]): Promise<void> {
  const mesh = await meshes.join();
  await Promise.all(names.map((name) => HOSTS[name](mesh)));
}

type Line = Partial<StreamItem> & { thread?: string; result?: RunResult<unknown>; error?: object };

function lines({ stdout }: Pick<CliResult, "stdout">): Line[] {
  return stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as Line);
}

/** Runs graph `held` until its first node has ended, and holds it in the second one. */
async function hold(gate: string): Promise<SharedProcess> {
  const input = JSON.stringify({ file: join(folder, gate) });
  const running = start("run", "held", input, "--thread", "t", "--durability", "sync", "--json");
  await running.waitForLine('"node":"first"', TIMEOUT_MS);
  await reached(gate);
  return running;
}

/** Resolves when the second node of `held` has begun, and so the first one is recorded. */
async function reached(gate: string): Promise<void> {
  await vi.waitUntil(() => existsSync(join(folder, `${gate}.reached`)), TIMEOUT_MS);
}

/** Resolves when a process has said so on standard error. */
async function said(process: SharedProcess, text: string): Promise<void> {
  await expect.poll(() => process.stderr(), { timeout: TIMEOUT_MS }).toContain(text);
}

async function linesOf(process: SharedProcess): Promise<Line[]> {
  const found: Line[] = [];
  for await (const line of process.lines()) found.push(JSON.parse(line) as Line);
  return found;
}

test("a run asks, is answered and told of an event, each by a command that the one before has printed", async () => {
  await host("release");
  const asked = await run("run", "release", '{"text":"v1"}', "--thread", "t");
  expect(asked.code).toBe(6);
  expect(asked.stdout).toBe(
    "ask asks: Release v1?\n  takes yes or no\n  plexus workflow resume release t --interrupt 2:0 --answer <answer>\n",
  );
  expect(asked.stderr).toBe(
    "thread t\nwrite ▏ written\\x1b[31m\nwrite · { size: 2 }\nwrite ✓ { log: [ 'written v1' ] }\n",
  );
  const wrong = await run("resume", "release", "t", "--answer", "perhaps");
  expect([wrong.code, wrong.stdout]).toMatchObject([6, expect.stringMatching(/not taken: .*yes/)]);
  const answered = await run("resume", "release", "t", "--answer", "yes");
  expect([answered.code, answered.stderr]).toEqual([6, "ask ✓ { verdict: 'yes' }\n"]);
  expect(answered.stdout).toBe(
    "wait waits for event market\n  plexus workflow resume release t --signal market=<json>\n",
  );
  const told = await run("resume", "release", "t", "--signal", 'market="up"');
  expect(told).toMatchObject({ code: 0, stderr: "" });
  expect(told.stdout).toBe("{ text: 'v1', log: [ 'written v1', 'up' ], verdict: 'yes' }\n");
});

test("with --json a run is lines of JSON: its thread, what it tells, its result", async () => {
  await host("release");
  const asked = await run("run", "release", '{"text":"v1"}', "--thread", "t", "--json");
  expect([asked.code, asked.stderr]).toEqual([6, ""]);
  expect(lines(asked)).toMatchObject([
    { thread: "t" },
    { mode: "tokens", node: "write", text: "writ" },
    { mode: "tokens", node: "write", text: "ten\u001b[31m" },
    { mode: "custom", node: "write", value: { size: 2 } },
    { mode: "updates", node: "write", update: { log: ["written v1"] } },
    { result: { thread: "t", status: "waiting", interrupts: [{ value: "Release v1?" }] } },
  ]);
  const busy = await run("run", "release", '{"text":"v2"}', "--thread", "t", "--json");
  expect(busy.code).toBe(1);
  expect(lines(busy)).toMatchObject([{ thread: "t" }, { error: { code: "CONFLICT" } }]);
  await writeFile(join(folder, "input.json"), '{"text":"v3"}');
  const instead = ["--busy", "rollback", "--thread", "t", "--id", "order-7", "--json"];
  const given = await run("run", "release", "--input", join(folder, "input.json"), ...instead);
  expect(lines(given).at(-1)?.result).toMatchObject({ run: "order-7", status: "waiting" });
  const shown = await run("show", "release", "t", "--json");
  expect(JSON.parse(shown.stdout)).toMatchObject({
    graph: "release",
    status: "waiting",
    values: { text: "v3", log: ["written v3"] },
    next: ["ask"],
  });
});

describe("when the process that executes a run", () => {
  test("is killed, another one goes on, and who waits has the result", async () => {
    const first = await serve("held");
    const running = await hold("gate");
    await host("held");
    await first.kill("SIGKILL");
    await writeFile(join(folder, "gate"), "");
    const told = await linesOf(running);
    expect((await running.exited).code).toBe(0);
    expect(told.at(-1)?.result).toMatchObject({
      thread: "t",
      status: "completed",
      output: { log: [`first ${first.pid}`, `second ${process.pid}`], count: 2 },
    });
  });

  test("drains, what is being executed ends, and the process that serves the graph next has the rest", async () => {
    const first = await serve("held");
    const running = await hold("gate");
    process.kill(first.pid, "SIGINT");
    await said(first, "Handing over");
    await writeFile(join(folder, "gate"), "");
    expect(await first.exited).toMatchObject({ code: 130 });
    const shards = await (await meshes.join()).agents.shards("workflow-held");
    expect(shards.every(({ state }) => state === "free")).toBe(true);
    await host("held");
    expect((await linesOf(running)).at(-1)?.result).toMatchObject({
      output: { log: [`first ${first.pid}`, `second ${first.pid}`] },
    });
  });

  test("is told twice to end, it ends at once", async () => {
    const server = await serve("held");
    const running = await hold("never");
    process.kill(server.pid, "SIGINT");
    await expect.poll(() => server.stderr()).toContain("Handing over");
    await new Promise((resolve) => setTimeout(resolve, 600)); // later than the same press
    expect(await server.kill("SIGINT")).toMatchObject({ code: 130 });
    const shards = await (await meshes.join()).agents.shards("workflow-held");
    expect(shards.some(({ state }) => state !== "free")).toBe(true); // not all were handed back
    await running.kill("SIGINT");
  });
});

describe("when the only process that hosts a graph is killed", () => {
  test("its file runs by itself at once", async () => {
    const server = await serve("release");
    await server.kill("SIGKILL");
    const own = await run("run", `${file}#release`, '{"text":"v1"}', "--thread", "t");
    expect(own).toMatchObject({ code: 6, stdout: expect.stringContaining("Release v1?") });
  });

  test("the process that waits for a run of its file goes on with it", async () => {
    const server = await serve("held");
    const input = JSON.stringify({ file: join(folder, "gate") });
    const running = start("run", `${file}#held`, input, "--durability", "sync");
    await said(running, "first ✓");
    await reached("gate");
    await server.kill("SIGKILL");
    await writeFile(join(folder, "gate"), "");
    expect((await running.exited).code).toBe(0);
    expect(running.stderr()).toContain("no other process hosts graph held any more");
    const output = (await Array.fromAsync(running.lines())).join("\n");
    expect(output).toContain(`'first ${server.pid}', 'second ${running.pid}'`);
  });

  test("who gives its run up is told that it goes on when a process serves the graph", async () => {
    const server = await serve("held");
    const input = JSON.stringify({ file: join(folder, "gate") });
    const running = start("run", "held", input, "--thread", "t", "--durability", "sync");
    await said(running, "first ✓");
    await reached("gate");
    await server.kill("SIGKILL");
    expect(await running.kill("SIGINT")).toMatchObject({ code: 130 });
    expect(running.stderr()).toContain(
      "The run continues when a process serves the graph: `plexus workflow watch held t`",
    );
  });

  test("a run of its file that is given up goes on when a process serves it", async () => {
    const input = JSON.stringify({ file: join(folder, "gate") });
    const running = start("run", `${file}#held`, input, "--thread", "t");
    await said(running, "first ✓");
    await reached("gate");
    process.kill(running.pid, "SIGINT");
    const next = `plexus workflow watch ${file}#held t`;
    await said(running, `The run continues when a process serves the graph: \`${next}\``);
    await writeFile(join(folder, "gate"), "");
    expect((await running.exited).code).toBe(130);
  });
});

test("who gives up before a run has begun is told that nothing was begun", async () => {
  // Is known as who hosts the graph, and takes no thread.
  const name = agent("workflow-release", {
    capabilities: { none: { input: z.null(), output: z.null() } },
  });
  const idle = await (await meshes.join()).host(name, { none: () => null });
  const named = ["run", "release", '{"text":"v1"}', "--thread", "t"];
  const late = await run(...named, "--timeout", "3s");
  expect({ code: late.code, stderr: late.stderr }).toMatchObject({ code: 3 });
  expect(late.stderr).toMatch(
    /NO_AGENT: No process hosts graph release, .*\nNothing was begun\.\n$/,
  );
  const waiting = start(...named);
  await said(waiting, "thread t");
  expect(await waiting.kill("SIGINT")).toMatchObject({ code: 130 });
  expect(waiting.stderr()).toBe("thread t\nNothing was begun.");

  await idle.drain();
  await host("held");
  const holding = await hold("gate");
  const queued = start("run", "held", "--thread", "t", "--busy", "enqueue");
  await said(queued, "thread t");
  expect(await queued.kill("SIGINT")).toMatchObject({ code: 130 });
  expect(queued.stderr()).toBe(
    "thread t\nNothing was begun yet; it may be when the thread is free.",
  );
  const silent = ["--durability", "exit", "--timeout", "3s"];
  const unseen = await run(
    "run",
    "held",
    JSON.stringify({ file: join(folder, "never") }),
    ...silent,
  );
  expect(unseen.stderr).toMatch(/TIMEOUT: .*\nNothing is recorded of the run before it rests\.\n$/);
  // The host's drain would wait for both runs.
  await Promise.all(["gate", "never"].map((gate) => writeFile(join(folder, gate), "")));
  await holding.exited;
});

test("who waits for an owner that hangs is told of the time that was asked for", async () => {
  await using server = startPlexus(["workflow", "serve", await moduleOf("held")], env());
  await server.waitForLine("Hosting", TIMEOUT_MS);
  const input = JSON.stringify({ file: join(folder, "gate") });
  const running = start("run", "held", input, "--thread", "t", "--timeout", "4s");
  await said(running, "first ✓");
  await reached("gate");
  await server.pause();
  expect((await running.exited).code).toBe(5);
  expect(running.stderr()).toContain(
    "TIMEOUT: The owner of thread t did not answer within 4000 ms.",
  );
});

test("Ctrl-C ends the waiting for a run; it goes on, and can be watched", async () => {
  await host("held");
  const running = await hold("gate");
  expect(await running.kill("SIGINT")).toMatchObject({ code: 130 });
  const input = JSON.stringify({ file: join(folder, "gate") });
  const late = await run("run", "held", input, "--thread", "u", "--timeout", "3s");
  expect(late.code).toBe(5);
  expect(late.stderr).toMatch(
    /TIMEOUT: .*\nThe run continues: `plexus workflow watch held u`, or `plexus workflow cancel held u`\.\n$/,
  );
  const watching = run("watch", "held", "t");
  await expect.poll(async () => (await run("ls", "held", "--state", "busy")).stdout).toMatch(/ t /);
  await writeFile(join(folder, "gate"), "");
  const { code, stdout } = await watching;
  expect(code).toBe(0);
  expect(stdout).toContain(`log: [ 'first ${process.pid}', 'second ${process.pid}' ]`);
});

test.skipIf(!existsSync("/usr/bin/script"))(
  "at a terminal, the question is asked right there, until it is answered",
  async () => {
    await host("release");
    const words = ["workflow", "run", "release", `'{"text":"v1"}'`, "--thread", "t"];
    const line = [...PLEXUS, ...words].join(" ");
    await using terminal = startProcess(["/usr/bin/script", "-qec", line, "/dev/null"], {
      env: { ...process.env, ...env() },
    });
    const shown = () => terminal.output.stdout;
    await expect.poll(shown, { timeout: TIMEOUT_MS }).toContain("ask asks: Release v1?");
    terminal.stdin.write("perhaps\n");
    await expect.poll(shown, { timeout: TIMEOUT_MS }).toMatch(/not taken: .*Release v1\?/s);
    terminal.stdin.write("no\n");
    const { code, stdout: seen } = await terminal.result;
    expect({ code, seen }).toMatchObject({ code: 0 });
    expect(seen).toContain("verdict: 'no'");
  },
);

test("a file runs by itself when no process hosts its graph, and what is recorded can be read afterwards", async () => {
  const own = await run("run", `${file}#release`, '{"text":"\\u001b[2J"}', "--thread", "t\n");
  expect(own.code).toBe(6);
  expect(own.stdout).toBe(
    `ask asks: Release \\x1b[2J?\n  takes yes or no\n  plexus workflow resume ${file}#release 't\\n' --interrupt 2:0 --answer <answer>\n`,
  );
  const [listed, shown, whole, everything] = [
    await run("ls"),
    await run("show", "release", "t\n"),
    await run("show", "release", "t\n", "--json"),
    await run("ls", "--json"),
  ];
  expect(listed.stdout).toMatch(/^GRAPH +THREAD +STATE +RECORDS +CHANGED$/m);
  expect(listed.stdout).toMatch(/^release +t\\n +waiting +\d+ +\d+s ago$/m);
  expect(shown.stdout).toMatch(/^t\\n {2}of release {2}waiting/);
  expect(shown.stdout).toMatch(/^text +'\\x1B\[2J'$/m);
  for (const { stdout } of [listed, shown]) expect(stdout).not.toContain("\u001b");
  expect(JSON.parse(whole.stdout)).toMatchObject({ values: { text: "\u001b[2J" } });
  expect(JSON.parse(everything.stdout)).toMatchObject([{ graph: "release", thread: "t\n" }]);
  const unheard = await run("resume", "release", "t\n", "--answer", "no");
  expect(unheard.code).toBe(3);
  const answered = await run("resume", `${file}#release`, "t\n", "--answer", "no");
  expect(answered).toMatchObject({ code: 0, stderr: "ask ✓ { verdict: 'no' }\n" });
  expect(unheard.stderr).toMatch(
    /NO_AGENT: No process hosts graph release .*workflow serve <file>/,
  );
});

test("show tells the checkpoints and what is between them; fork and cancel begin and end with what they show", async () => {
  await host("release");
  await run("run", "release", '{"text":"v1"}', "--thread", "t");
  await run("resume", "release", "t", "--answer", "yes");
  const history = await run("show", "release", "t", "--history", "--json");
  const checkpoints = JSON.parse(history.stdout) as StateSnapshot[];
  const asked = checkpoints.findLast(({ status }) => status === "waiting")!;
  expect(asked.interrupts).toMatchObject([{ value: "Release v1?" }]);
  expect(checkpoints[0]!.waits).toEqual([{ node: "wait", event: "market" }]);
  const [then, now] = [asked, checkpoints[0]!].map(({ checkpoint }) => String(checkpoint));
  const [diff, past, shown, fork] = [
    await run("show", "release", "t", "--diff", then!, now!),
    await run("show", "release", "t", "--checkpoint", then!),
    await run("show", "release", "t"),
    await run("fork", "release", "t", "--checkpoint", then!, "--to", "f"),
  ];
  expect(diff.stdout).toBe("verdict\n- (nothing)\n+ 'yes'\n");
  expect(past.stdout).toContain("ask asks: Release v1?\n");
  expect(shown.stdout).toMatch(/^wait waits for event market$/m);
  expect(shown.stdout).toMatch(new RegExp(`^${then} +2 +waiting +ask `, "m"));
  expect(fork).toMatchObject({ code: 0, stdout: "f\n" });
  expect((await run("fork", "release", "t", "--to", "f")).stderr).toContain("CONFLICT");
  const numbers = checkpoints.map(({ checkpoint }) => checkpoint).join(", ");
  const none = new RegExp(`INVALID_INPUT: .* no checkpoint 99\\. There are: ${numbers}\\.`);
  for (const args of [
    ["fork", "release", "t", "--checkpoint", "99", "--to", "g"],
    ["show", "release", "t", "--checkpoint", "99"],
    ["show", "release", "t", "--diff", then!, "99"],
  ]) {
    // Each is told in the failure's line.
    expect(await run(...args)).toMatchObject({ code: 1, stderr: expect.stringMatching(none) });
  }
  const [other, canceled] = [
    await run("resume", "release", "f", "--answer", "no", "--json"),
    await run("cancel", "release", "t", "not now"),
  ];
  expect(lines(other).at(-1)).toMatchObject({ result: { output: { verdict: "no" } } });
  expect(canceled.code).toBe(0);
  expect((await run("show", "release", "t")).stdout).toContain("CANCELED: not now");
});

test("a run that has failed is told to be, and goes on where it failed", async () => {
  await host("held");
  await writeFile(join(folder, "broken"), "");
  const input = JSON.stringify({ file: join(folder, "broken") });
  const failed = await run("run", "held", input, "--thread", "t");
  expect(failed).toMatchObject({ code: 1, stdout: "" });
  expect(failed.stderr).toContain("AGENT_FAILED: Node second: Error: no luck \\x1b[31m");
  expect(failed.stderr).toContain("`plexus workflow resume held t`");
  const again = await run("resume", "held", "t", "--json");
  expect([again.code, lines(again)]).toMatchObject([1, [{ error: { code: "AGENT_FAILED" } }]]);
});

test("a run pauses where it is told to, and goes on when it is", async () => {
  await host("release");
  const before = ["--thread", "t", "--interrupt-before", "bob", "--interrupt-before", "write"];
  const unknown = await run("run", "release", '{"text":"v1"}', ...before);
  expect([unknown.code, unknown.stderr]).toMatchObject([1, expect.stringContaining("bob")]);
  const paused = await run(
    "run",
    "release",
    '{"text":"v1"}',
    ...before.slice(0, 2),
    ...before.slice(4),
  );
  expect([paused.code, paused.stdout]).toEqual([
    6,
    "write: at a breakpoint\n  plexus workflow resume release t\n",
  ]);
  expect((await run("resume", "release", "t")).stdout).toContain("ask asks: Release v1?");
});

test("who would run where a run waits is told what it waits for, and how to answer or end it", async () => {
  await host("release");
  await run("run", "release", '{"text":"v1"}', "--thread", "t");
  const again = await run("run", "release", '{"text":"v2"}', "--thread", "t");
  expect(again.code).toBe(1);
  expect(again.stderr).toBe(
    [
      "thread t",
      "plexus workflow run: CONFLICT: The run on thread t waits for an answer to node ask.",
      "ask asks: Release v1?",
      "  takes yes or no",
      "  plexus workflow resume release t --interrupt 2:0 --answer <answer>",
      "End it: `plexus workflow cancel release t`, or run this one with --busy interrupt or rollback.\n",
    ].join("\n"),
  );
  const kept = await run("resume", "release", "t", "--signal", 'market="up"');
  expect(kept.stderr).toMatch(/^No node was waiting for event market: it is kept/);
  await run("resume", "release", "t", "--answer", "perhaps");
  const later = await run("resume", "release", "t");
  expect(later.stdout + later.stderr).not.toContain("not taken");
  const answered = await run("resume", "release", "t", "--answer", "yes");
  expect(answered.stdout).toContain("log: [ 'written v1', 'up' ]");
});

test("a graph that others host is executed as they have it, and who has another one is warned", async () => {
  await host("pair");
  const other = join(folder, "other.mjs");
  const source = `import { END, START, StateGraph, append } from ${JSON.stringify(import.meta.resolve("@plexus/workflow"))};
    import { z } from ${JSON.stringify(import.meta.resolve("zod"))};
    export const pair = new StateGraph({ answers: append(z.number()) }, { name: "pair" })
      .addNode("carl", (_, context) => ({ answers: [context.interrupt("Carl?")] }))
      .addEdge(START, "carl").addEdge("carl", END);`;
  await writeFile(other, source);
  const [theirs, same] = [
    await run("run", other, "--thread", "t"),
    await run("run", `${file}#pair`, "--thread", "u"),
  ];
  expect(theirs.stderr).toMatch(
    /^plexus: graph pair is executed as another process hosts it .*--mesh <name>\.\nthread t\n/,
  );
  expect(theirs.stdout).toContain("ada asks: Ada?");
  expect(same.stderr).toBe("thread u\n");
});

test("of several questions one must be named", async () => {
  await host("pair");
  await run("run", "pair", "--thread", "t");
  const which = await run("resume", "pair", "t", "--answer", "1");
  expect(which.code).toBe(1);
  expect(which.stderr).toMatch(
    /^plexus workflow resume: INVALID_INPUT: The run on thread t asks 2 questions: .*\nada asks: Ada\?\n {2}takes a number\n {2}plexus workflow resume pair t --interrupt /,
  );
  const ids = [...which.stderr.matchAll(/--interrupt (\S+) --answer <answer>$/gm)];
  const [ada, bob] = ids.map(([, id]) => id!);
  const none = await run("resume", "pair", "t", "--interrupt", "zzz", "--answer", "2");
  expect(none.stderr).toContain(`INVALID_INPUT: There is no question zzz; open: ${ada}, ${bob}.\n`);
  await run("resume", "pair", "t", "--interrupt", bob!, "--answer", "2");
  const other = await run("resume", "pair", "t", "--interrupt", "zzz", "--answer", "2");
  expect(other.stderr).toContain(`INVALID_INPUT: There is no question zzz; open: ${ada}.\n`);
  const last = await run("resume", "pair", "t", "--interrupt", ada!, "--answer", "1");
  expect(last).toMatchObject({ code: 0, stdout: "{ answers: [ 1, 2 ] }\n" });
});

test("a graph is drawn from its file, or by the process that hosts it", async () => {
  const local = await run("graph", `${file}#release`);
  expect(local).toMatchObject({ code: 0, stderr: "" });
  expect(local.stdout).toMatch(/^START\n└─ write\n {3}└─ ask\n/);
  const server = start("serve", file);
  await server.waitForLine(/^Hosting held, pair, release in mesh /, TIMEOUT_MS);
  const [hosted, whole] = [
    await run("graph", "release", "--mermaid"),
    await run("graph", "release", "--json"),
  ];
  expect(hosted.stdout).toMatch(/^flowchart TD\n/);
  expect(JSON.parse(whole.stdout)).toMatchObject({
    name: "release",
    version: "0.0.0",
    drawing: local.stdout.trimEnd(),
  });
  await server.kill("SIGINT");
});

test("what cannot be is said at once, with what could be meant", async () => {
  const nothing = join(folder, "nothing.ts");
  await writeFile(nothing, "export const answer = 42;\n");
  const twice = join(folder, "twice.mjs");
  await writeFile(twice, "throw new Error('no');\n");
  await host("held", "pair", "release");
  const cases: [string[], number, RegExp][] = [
    [["run", "relese"], 3, /NO_AGENT: .*Did you mean release\? Hosted are: held, pair, release/],
    [["show", "relese", "x"], 3, /NO_AGENT: No process has ever .*Did you mean release\?/],
    [["resume", "relese", "x"], 3, /NO_AGENT: .*Did you mean release\?/],
    [["fork", "relese", "x"], 3, /NO_AGENT: .*Did you mean release\?/],
    [["cancel", "relese", "x"], 3, /NO_AGENT: .*Did you mean release\?/],
    [["run", "release"], 1, /INVALID_INPUT: .*text/s],
    [["run", "release", "[1]"], 2, /USAGE: The input of a graph is an object/],
    [["run", `${file}#relese`], 2, /USAGE: .*no graph relese\. There is: .*#release/],
    [["serve", nothing], 2, /USAGE: .*exports no graph, only answer/],
    [["serve", twice], 2, /USAGE: .*cannot be loaded: no \(.*twice\.mjs:1/],
    [["show", "release", "x"], 3, /NO_RUN: Nothing is recorded of thread x\. `plexus workflow ls`/],
    [["show", "release", "x", "--diff", "1"], 2, /USAGE: --diff takes two/],
    [["watch", "release", "x"], 3, /NO_RUN/],
    [["resume", "release", "x", "--answer", "1", "--signal", "a=1"], 2, /USAGE: --answer and/],
    [["rn"], 2, /USAGE: unknown command 'rn'\. Did you mean run\?/],
  ];
  for (const [args, code, message] of cases) {
    const { code: actual, stderr } = await run(...args);
    expect({ args, code: actual, stderr }).toMatchObject({ args, code });
    expect(stderr).toMatch(message);
  }
});
