import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { startBroker } from "@plexus/testing";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { isAlive, plexus, startPlexus, startShared, type SharedProcess } from "../support/cli.ts";

const fixtures = join(import.meta.dirname, "fixtures");

/** An event of `plexus dev --json`. */
interface DevEvent {
  readonly event: string;
  readonly process?: string;
  readonly pid?: number;
  readonly url?: string;
  readonly store?: string;
  readonly fresh?: boolean;
  readonly line?: string;
  readonly attempt?: number;
  readonly inMs?: number;
}

let folder: string;
let dev: SharedProcess | undefined;

// Inside the repository, so that the copies find the workspaces' packages.
beforeEach(() => {
  folder = mkdtempSync(join(import.meta.dirname, ".cli-dev-"));
  cpSync(fixtures, folder, { recursive: true });
});

afterEach(async () => {
  await dev?.kill("SIGINT");
  dev = undefined;
  rmSync(folder, { recursive: true, force: true });
});

function start(...args: string[]): SharedProcess {
  dev = startShared(["dev", join(folder, "mesh.ts"), "--port", "0", ...args], {}, folder);
  return dev;
}

/** Runs a `plexus dev` that ends by itself. */
const refusal = (...args: string[]) => plexus(["dev", ...args], { alone: false });

/** Has the mesh file name only these of the fixtures, one process of each. */
function only(...names: string[]): void {
  const agents = Object.fromEntries(names.map((name) => [name, { module: `./${name}.ts` }]));
  writeFileSync(
    join(folder, "mesh.ts"),
    `export default ${JSON.stringify({ mesh: "office", agents })};`,
  );
}

/** Follows the events of `--json`. */
function follow(process: SharedProcess) {
  const events: DevEvent[] = [];
  const reading = (async () => {
    for await (const line of process.lines()) events.push(JSON.parse(line) as DevEvent);
  })();
  const count = (event: string, name?: string): number =>
    events.filter((seen) => seen.event === event && (name === undefined || seen.process === name))
      .length;
  const seen = (event: string, times: number, name?: string): Promise<void> =>
    vi.waitFor(
      () => {
        const said = `${JSON.stringify(events)}\n${process.stderr()}`;
        if (count(event, name) < times) throw new Error(`Not ${times} times ${event} in ${said}`);
      },
      { timeout: 90_000, interval: 20 },
    );
  const pids = (): number[] => events.flatMap(({ pid }) => pid ?? []);
  return { events, count, seen, pids, reading };
}

async function call(url: string, ...args: string[]): Promise<unknown> {
  const { stdout } = await plexus(["--server", url, "--mesh", "office", "call", ...args, "--json"]);
  return JSON.parse(stdout);
}

it("runs every replica on a broker of its own, and drains them on Ctrl-C", async () => {
  await using process = startPlexus(
    ["dev", join(folder, "mesh.ts"), "--port", "0", "--json"],
    {},
    folder,
  );
  const { events, seen, pids, reading } = follow(process);
  await seen("ready", 3);
  const { url } = events.find(({ event }) => event === "broker")!;
  expect(await call(url!, "greeter", "greet", '{"name":"Ada"}')).toMatchObject({
    text: "Good day, Ada",
    by: expect.stringMatching(/^greeter-[12]$/) as string,
  });
  expect(await process.kill("SIGINT")).toEqual({ code: 130, signal: null });
  await reading;
  expect(events.filter(({ event }) => event === "stopped")).toEqual(
    Array.from({ length: 3 }, () => expect.objectContaining({ code: 0 }) as unknown),
  );
  expect(events.filter(({ line }) => line === "draining")).toHaveLength(2);
  expect(pids().filter(isAlive)).toEqual([]);
  expect((await plexus(["--server", url!, "--timeout", "100ms", "agents", "ls"])).code).toBe(4);
});

it("runs an entry's command, restarts it with its children, and stops it after the module", async () => {
  const script = join(folder, "service.sh");
  writeFileSync(script, 'sleep 600 & echo "$WORD $!"; wait');
  const greeter = { module: "./greeter.ts", command: ["sh", "service.sh"], env: { WORD: "child" } };
  writeFileSync(
    join(folder, "mesh.ts"),
    `export default ${JSON.stringify({ agents: { greeter } })};`,
  );
  const args = ["dev", join(folder, "mesh.ts"), "--port", "0", "--json"];
  await using running = startPlexus(args, {}, folder);
  const { events, seen, reading } = follow(running);
  const name = "greeter.command";
  await seen("ready", 1);
  await seen("line", 1, name);
  process.kill(events.find((one) => one.process === name)!.pid!, "SIGKILL");
  await seen("started", 2, name);
  await vi.waitFor(() => expect(children()).toHaveLength(2), 90_000);
  writeFileSync(script, `${readFileSync(script, "utf8")}\n`);
  await vi.waitFor(() => expect(children()).toHaveLength(3), 90_000);

  await running.kill("SIGINT");
  await reading;
  const stopped = events.filter(({ event }) => event === "stopped").map((one) => one.process);
  expect(stopped).toEqual([name, "greeter", name]);
  await expect.poll(() => children().filter(isAlive)).toEqual([]);

  function children(): number[] {
    return events.flatMap(({ line }) => /^child (\d+)/.exec(line ?? "")?.[1] ?? []).map(Number);
  }
});

it("gives an entry's command no login but the one that the entry names", async () => {
  writeFileSync(join(folder, "login.sh"), 'echo "[$PLEXUS_CREDS][$PLEXUS_TOKEN]"; exec sleep 600');
  const command = ["sh", "login.sh"];
  const agents = {
    bare: { module: "./greeter.ts", command },
    named: { module: "./greeter.ts", command, env: { PLEXUS_CREDS: "own.creds" } },
  };
  writeFileSync(join(folder, "mesh.ts"), `export default ${JSON.stringify({ agents })};`);
  const args = ["dev", join(folder, "mesh.ts"), "--secure", "--port", "0", "--json"];
  await using running = startPlexus(args, {}, folder);
  const { events, seen, reading } = follow(running);
  await seen("line", 1, "bare.command");
  await seen("line", 1, "named.command");
  await running.kill("SIGINT");
  await reading;
  const said = (name: string) => events.find((one) => one.process === name && one.line)!.line;
  expect([said("bare.command"), said("named.command")]).toEqual(["[][]", "[own.creds][]"]);
});

it("starts a crashed process again, later each time", async () => {
  only("clerk");
  const process = start("--json");
  const { events, seen } = follow(process);
  await seen("ready", 1, "clerk");
  const { url } = events.find(({ event }) => event === "broker")!;
  for (const attempt of [1, 2]) {
    // A crash for each attempt.
    expect(await call(url!, "clerk", "crash", "{}")).toMatchObject({
      error: { code: "AGENT_LOST" },
    });
    await seen("ready", attempt + 1, "clerk");
  }
  expect(events.filter(({ event }) => event === "crashed")).toMatchObject([
    { code: 7 },
    { code: 7 },
  ]);
  const restarts = events.filter(({ event }) => event === "restarting");
  expect(restarts.map(({ attempt, inMs }) => [attempt, inMs])).toEqual([
    [1, 250],
    [2, 500],
  ]);
});

it("reloads the agents that import a file that changes, replicas one after the other", async () => {
  const process = start("--json");
  const { events, seen } = follow(process);
  await seen("ready", 3);
  const { url } = events.find(({ event }) => event === "broker")!;
  writeFileSync(join(folder, "mesh.ts"), `// changed\nexport default {};\n`);
  await seen("mesh-file-changed", 1);
  expect(events.some(({ event }) => event === "reloading")).toBe(false);
  const contracts = join(folder, "contracts.ts");
  cpSync(join(fixtures, "contracts.ts"), contracts);
  await seen("ready", 6);
  const order = events
    .filter(
      ({ event, process: name }) =>
        name?.startsWith("greeter") && ["stopped", "ready"].includes(event),
    )
    .slice(2)
    .map(({ event, process: name }) => `${event} ${name}`);
  expect(order).toEqual([
    "stopped greeter-1",
    "ready greeter-1",
    "stopped greeter-2",
    "ready greeter-2",
  ]);
  expect(events.some(({ event }) => event === "crashed")).toBe(false);
  expect(await call(url!, "greeter", "greet", '{"name":"Bo"}')).toMatchObject({
    text: "Good day, Bo",
  });
});

it("knows a process by its pid when its module gives itself a name", async () => {
  only("clerk");
  const clerk = join(folder, "clerk.ts");
  const text = readFileSync(clerk, "utf8");
  writeFileSync(clerk, text.replace("connect()", 'connect({ name: "scribe" })'));
  const { events, seen } = follow(start("--json"));
  await seen("ready", 1, "clerk");
  const { url } = events.find(({ event }) => event === "broker")!;
  const { stdout } = await plexus(["--server", url!, "--mesh", "office", "agents", "ls", "--json"]);
  expect(JSON.parse(stdout)).toContainEqual(
    expect.objectContaining({ agent: "clerk", name: "scribe" }),
  );
});

it("leaves nothing behind when it is killed", async () => {
  only("greeter", "clerk");
  const process = start("--json");
  const { events, seen, pids } = follow(process);
  await seen("ready", 2);
  expect(pids()).toHaveLength(2);
  const { url } = events.find(({ event }) => event === "broker")!;
  await process.kill("SIGKILL");
  await vi.waitFor(() => expect(pids().filter(isAlive)).toEqual([]), 15_000);
  await vi.waitFor(async () => {
    expect((await plexus(["--server", url!, "--timeout", "100ms", "agents", "ls"])).code).toBe(4);
  }, 90_000);
});

it("prefixes each line with its process for a person", async () => {
  await using broker = await startBroker();
  const process = start("--server", broker.url, "--mesh", "other");
  await process.waitForLine(`plexus    │ mesh other on the broker at ${broker.url}`, 90_000);
  await process.waitForLine(/^greeter-1 │ ready as greeter-1-\w+-1$/, 90_000);
  await process.waitForLine(/^greeter-2 │ ready as greeter-2-\w+-1$/, 90_000);
  await process.waitForLine(/^clerk {5}│ hosting clerk-\w+-1$/, 90_000);
  const { stdout } = await plexus([
    "--server",
    broker.url,
    "--mesh",
    "other",
    "agents",
    "ls",
    "--json",
  ]);
  expect(JSON.parse(stdout)).toBeInstanceOf(Array);
  expect((await process.kill("SIGTERM")).code).toBe(130);
  expect(process.stderr()).toContain("stopping: processes drain first");
  expect(
    (await plexus(["agents", "ls", "--server", broker.url, "--mesh", "other"])).stdout,
  ).toMatch(/^No agents/);
});

it("says once what a process says before each crash", async () => {
  only("greeter");
  const stack = 'throw new Error("no luck");\n';
  writeFileSync(join(folder, "greeter.ts"), stack);
  const process = start();
  await process.waitForLine(/^greeter │ crashed: exit code 1$/, 90_000);
  await process.waitForLine(
    /^greeter │ crashed: exit code 1, with the same words as before$/,
    90_000,
  );
  await process.waitForLine(/^greeter │ starts again in 1000 ms/, 90_000);
  const lines: string[] = [];
  const reading = (async () => {
    for await (const line of process.lines()) lines.push(line);
  })();
  await process.kill("SIGINT");
  await reading;
  const ofOne = lines.filter((line) => line.startsWith("greeter"));
  expect(ofOne.filter((line) => line.includes("Error: no luck"))).toHaveLength(1);
  expect(ofOne.filter((line) => line.includes("crashed")).length).toBeGreaterThanOrEqual(3);
});

it("serves the graphs of a module that exports some", async () => {
  writeFileSync(
    join(folder, "mesh.ts"),
    `export default { mesh: "office", agents: { desk: { module: "./graphs.ts", graphs: true } } };`,
  );
  const process = start("--json");
  const { events, seen } = follow(process);
  await seen("ready", 3, "desk"); // an agent for each of its graphs
  const { url } = events.find(({ event }) => event === "broker")!;
  const office = ["--server", url!, "--mesh", "office"];
  const { stdout } = await plexus(["workflow", "run", "pair", "--thread", "t", ...office]);
  expect(stdout).toContain(`--interrupt 1:0 --answer <answer> ${office.join(" ")}\n`);
  expect(await process.kill("SIGINT")).toEqual({ code: 130, signal: null });
});

/** The command that answers a question of the graph `pair`. */
function answer(id: string, value: string): string[] {
  return ["workflow", "resume", "pair", "t", "--interrupt", id, "--answer", value];
}

it("keeps questions and tasks when it is killed, and when it is stopped, until --fresh", async () => {
  writeFileSync(join(folder, "pair.ts"), 'export { pair } from "./graphs.ts";');
  writeFileSync(
    join(folder, "mesh.ts"),
    `export default { mesh: "office", agents: { desk: { module: "./pair.ts", graphs: true } } };`,
  );
  const run = async (signal: NodeJS.Signals, commands: string[][], ...args: string[]) => {
    const process = start("--json", ...args);
    const { events, seen } = follow(process);
    await seen("ready", 1);
    const { url, store, fresh } = events.find(({ event }) => event === "broker")!;
    expect(store).toBe(join(folder, ".plexus", "dev", "mesh"));
    const office = ["--server", url!, "--mesh", "office", "--json"];
    const answers: unknown[] = [];
    for (const command of commands) {
      const { stdout } = await plexus([...command, ...office]);
      answers.push(JSON.parse(stdout.trimEnd().split("\n").at(-1)!)); // behind what it streams
    }
    await process.kill(signal);
    return { fresh, answers };
  };
  const later = ["task", "submit", "settler", "settle", '{"order":"A7"}', "--delay", "1h"];

  const first = await run("SIGKILL", [["workflow", "run", "pair", "--thread", "t"], later]);
  const { task } = first.answers[1] as { task: string };
  const second = await run("SIGINT", [answer("1:0", "1")]);
  expect(second).toMatchObject({ fresh: false, answers: [{ result: { status: "waiting" } }] });
  const third = await run("SIGINT", [answer("1:1", "2"), ["task", "show", task]]);
  expect(third).toMatchObject({
    fresh: false,
    answers: [
      { result: { status: "completed", output: { answers: [1, 2] } } },
      { state: "submitted" },
    ],
  });
  const anew = await run("SIGINT", [["workflow", "ls"]], "--fresh");
  expect(anew).toEqual({ fresh: true, answers: [[]] });
}, 180_000);

it("gives a second one in the same folder a store of its own, and says so", async () => {
  only("clerk");
  await using first = startShared(["dev", join(folder, "mesh.ts"), "--port", "0"], {}, folder);
  await first.waitForLine(/ what it stores is kept in .*mesh$/, 90_000);
  const second = start();
  await second.waitForLine(/ what it stores is kept in .*mesh-2$/, 90_000);
  expect(second.stderr()).toMatch(/another plexus dev runs on .*mesh\. This one has a store/);
  const same = join(folder, ".plexus", "dev", "mesh");
  const refused = await refusal("--port", "0", "--store", same);
  expect(refused).toMatchObject({ code: 2, stdout: "" });
  expect(refused.stderr).toContain(`Another plexus dev runs on ${same}`);
  await first.kill("SIGINT");
});

it("removes no store that another process has written", async () => {
  mkdirSync(join(folder, "jetstream"));
  const { code, stderr } = await refusal("--port", "0", "--store", folder, "--fresh");
  expect(code).toBe(2);
  expect(stderr).toContain("that plexus dev has not written");
});

it("hands the credentials in --server on to the agents, and shows them nowhere", async () => {
  only("greeter");
  const authorization = { user: "ops", password: "se cret" };
  await using broker = await startBroker({ config: { authorization } });
  const server = `nats://ops:se%20cret@127.0.0.1:${broker.port}`;
  const process = start("--server", server, "--mesh", "other");
  await process.waitForLine(`│ mesh other on the broker at ${broker.url}`, 90_000);
  await process.waitForLine(/^greeter │ ready as/, 90_000);
  const lines: string[] = [];
  const reading = (async () => {
    for await (const line of process.lines()) lines.push(line);
  })();
  await process.kill("SIGINT");
  await reading;
  expect([...lines, process.stderr()].join("\n")).not.toMatch(/se.{1,3}cret/);
});

it("refuses a mesh file that makes no sense, and a broker that is not there", async () => {
  const file = join(folder, "wrong.ts");
  writeFileSync(
    file,
    `export default { agents: { a: { module: "./greeter.ts", replicas: "two" } } };`,
  );
  const wrong = await refusal(file);
  expect(wrong).toMatchObject({ code: 2, stdout: "" });
  expect(wrong.stderr).toMatch(/^plexus dev: USAGE: .*agents\.a\.replicas: .*number/);
  expect((await refusal(join(folder, "none.ts"))).code).toBe(2);
  const nowhere = ["--server", "nats://127.0.0.1:1", "--timeout", "100ms"];
  expect((await refusal(join(folder, "mesh.ts"), ...nowhere)).code).toBe(4);
});
