import { existsSync, readFileSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { spawnNode, startBroker, startModelServer } from "@plexus/testing";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { freePort } from "../../support/free-port.ts";
import { openChat } from "./chat-page.ts";
import { followGettingStarted } from "./getting-started.ts";
import { Project, root } from "./project.ts";
import { followTutorial } from "./tutorial.ts";

const SLOW = 300_000;
const OTHERS = ["minimal", "pipeline", "research", "tickets"];
const tsc = join(root, "node_modules", ".bin", "tsc");
/** For what takes processes to start, however long a busy machine needs for that. */
const PATIENTLY = { timeout: 90_000, interval: 250 };
const NO_MODEL = { PLEXUS_LLM_MODEL: undefined, PLEXUS_LLM_BASE_URL: undefined };
const stack = new DisposableStack();
const desk = stack.use(new Project());
const bin = desk.path("node_modules/plexus/dist/lib/plexus.js");

/** Makes a project by create-plexus, with the packages of the desk. */
async function create(template: string): Promise<Project> {
  const project = stack.use(new Project());
  const args = [project.folder, "--template", template, "--no-install"];
  if (template === "minimal") await desk.run("npx", "--no", "--", "create-plexus", ...args);
  else {
    // With a source of its own, the package is not packed once more.
    project.write("package.json", '{"dependencies":{"plexus":"github:me/plexus"}}');
    await desk.run("node_modules/.bin/create-plexus", ...args);
  }
  symlinkSync(desk.path("node_modules"), project.path("node_modules"));
  return project;
}

const created = new Map<string, Promise<Project>>();
/** The one project of a template, which the tests share. */
function projectOf(template: string): Promise<Project> {
  if (!created.has(template)) created.set(template, create(template));
  return created.get(template)!;
}

let followed: Promise<Project> | undefined;
/** A desk with all changes that the tutorial makes. */
function tutorial(): Promise<Project> {
  return (followed ??= create("desk").then((project) => {
    followTutorial(project);
    return project;
  }));
}

afterAll(() => stack.dispose());
beforeAll(async () => {
  await desk.init();
  const packages = ["express@5", "@types/express@5", "hono@4", "@hono/node-server@1"];
  await desk.run("npm", "install", ...packages);
  symlinkSync(join(root, "node_modules", "vitest"), desk.path("node_modules", "vitest"));
  const recipes = readdirSync(join(root, "docs", "recipes")).map((name) => `recipes/${name}`);
  for (const page of [...recipes, "guides/testing-assistants.md"]) {
    const text = readFileSync(join(root, "docs", page), "utf8");
    for (const [, name, code] of text.matchAll(/```ts\n\/\/ (\S+)\n(.*?)```/gs))
      desk.write(name!, code!);
  }
}, SLOW);

describe("plexus init", { timeout: SLOW }, () => {
  test("makes a support desk that passes its tests", async () => {
    expect(await desk.run("npm", "test")).toContain("pass 2");
  });

  test.each(OTHERS)("so does template %s, by create-plexus", async (template) => {
    expect(await (await projectOf(template)).run("npm", "test")).toContain("pass 1");
  });

  test("each template gets an AGENTS.md, and the installed package has the pages that it and llms.txt name", async () => {
    for (const project of [desk, ...(await Promise.all(OTHERS.map(projectOf)))]) {
      const text = readFileSync(project.path("AGENTS.md"), "utf8");
      const named = text.match(/node_modules\/plexus\/[^`]+|(?<=`)[\w-]+\.(ts|md|yaml)/g)!;
      expect(named).toContain("node_modules/plexus/dist/llms.txt");
      expect(named.filter((path) => !existsSync(project.path(path)))).toEqual([]);
    }
    const dist = desk.path("node_modules/plexus/dist");
    const pages = readFileSync(join(dist, "llms.txt"), "utf8").match(/(?<=\]\()[^)#]+/g)!;
    expect(pages.length).toBeGreaterThan(50);
    expect(pages.filter((page) => !existsSync(join(dist, page)))).toEqual([]);
  });

  test("all templates compile, and so do the recipes in the desk and the result of the tutorial", async () => {
    // In one run, which reads the declarations of the packages once. The templates have the same tsconfig.json.
    const projects = [desk, ...(await Promise.all([tutorial(), ...OTHERS.map(projectOf)]))];
    const configs = projects.map((one) => readFileSync(one.path("tsconfig.json"), "utf8"));
    expect(new Set(configs).size).toBe(1);
    const { include } = JSON.parse(configs[0]!) as { include: string[] };
    const all = projects.flatMap((one) => include.map((name) => one.path(name)));
    desk.write("all.json", JSON.stringify({ extends: "./tsconfig.json", include: all }));
    const said = await desk.run(tsc, "--project", "all.json", "--listFiles");
    for (const project of projects) expect(said).toContain(project.path("contracts.ts"));
  });

  test("the commands of Getting started publish, scale out, survive a kill and show metrics", async () => {
    expect(await followGettingStarted(create, bin)).toEqual({ missing: [], extra: 0 });
  });

  test("the test of the tutorial passes, and its agent answers", async () => {
    const project = await tutorial();
    expect(await project.run("node", "--test", "test/cancel.test.ts")).toContain("pass 1");

    await using broker = await startBroker();
    const options = { execArgv: [], env: { PLEXUS_SERVERS: broker.url } };
    await using host = spawnNode(project.path("agents/stock.ts"), options);
    await using ask = spawnNode(project.path("ask.ts"), options);
    expect(await ask.waitForLine("teapots", SLOW)).toBe("12 teapots");
    expect(host.stderr()).toBe("");
  });

  test.each([
    ["mesh.ts", "// mine", "already has mesh.ts"],
    ["index.js", "require('os')", "would break"],
    ["package.json", '{"scripts":{"dev":"next"}}', 'a script "dev"'],
    ["package.json", "{", "cannot be read"],
  ])("writes nothing beside %s with %s", async (name, text, reason) => {
    using project = new Project();
    project.write(name, text);
    await expect(project.init()).rejects.toThrow(reason);
    expect(readdirSync(project.folder)).toEqual([name]);
  });

  test("dev runs the desk: an answer outlives its process, and questions outlive a restart", async () => {
    const plexus = (...args: string[]): Promise<string> => desk.run("node", bin, ...args);
    const start = (env: Record<string, string | undefined>) =>
      spawnNode(bin, { cwd: desk.folder, args: ["dev", "--port", "0"], env });
    await using first = start(NO_MODEL);
    await using chat = await openChat(first);
    expect(chat.html).toContain("<body data-stand-in>");
    expect(await chat.script()).toContain("How can we help?");
    await chat.send("Where is order B12?");
    const [, pid] = /kill -9 (\d+)/.exec(await first.waitForLine("kill -9", SLOW))!;
    await chat.waitFor("Order B12");
    process.kill(Number(pid), "SIGKILL");
    await chat.send("Please refund 75");
    const [pages] = /http\S+\/console\//.exec(String((await first.lines().next()).value))!;
    expect(await (await fetch(`${pages}app.js`)).text()).toContain("Needs attention");
    const args = ["task", "submit", "desk", "resolve", '{"text":"refund 120"}'];
    const id = (await plexus(...args)).trim();
    await expect
      .poll(() => plexus("task", "ls"), PATIENTLY)
      .toContain("Refund 120 euros? Answer true or false:");
    expect(
      await desk.run("npx", "--no", "--", "plexus", "workflow", "show", "ticket", id.slice(-8)),
    ).toMatch(/npx plexus workflow resume .* --interrupt 2:0 /);
    await expect.poll(() => chat.of("turn-end"), PATIENTLY).toHaveLength(2);
    const [tracked, asked] = chat.of("turn-end");
    expect(tracked!.text).toMatch(/^\[stand-in\] Order B12 is in Lyon\..*end of my answer\.$/s);
    expect(chat.text()).toBe(tracked!.text + asked!.text);
    expect(chat.of("tool-result").map(({ call }) => call.name)).toEqual(["track", "triage_assess"]);
    expect(asked!.questions).toMatchObject([{ call: { name: "refund", input: { euros: 75 } } }]);
    await first.kill("SIGINT");
    const before = await Array.fromAsync(first.lines());
    const writers = before.flatMap((line) => /kill -9 (\d+)/.exec(line)?.[1] ?? []);
    expect(new Set(writers).size).toBeGreaterThan(1);
    expect(before.join("\n")).toContain("a stand-in answers");

    await using provider = await startModelServer();
    provider.always({ kind: "reply", text: "The money is back." });
    desk.write(".env", `PLEXUS_LLM_MODEL=small\nPLEXUS_LLM_BASE_URL=${provider.url}`);
    await using cleanUp = new AsyncDisposableStack();
    cleanUp.defer(() => rmSync(desk.path(".env")));
    await using second = start({ ...NO_MODEL, PLEXUS_ENV_FILE: undefined });
    await using reloaded = await openChat(second, chat.cookie);
    expect(reloaded.html).toContain("<body>");
    const open = JSON.parse(await plexus("inbox", "--json")) as { id: string; from: string }[];
    await plexus("inbox", "answer", open.find(({ from }) => from === "support")!.id, "yes");
    await expect.poll(reloaded.text, PATIENTLY).toBe(`${chat.text()}The money is back.`);
    await plexus("workflow", "resume", "ticket", id.slice(-8), "--answer", "true");
    await expect.poll(() => plexus("task", "show", id), PATIENTLY).toContain("refunded 120");
    await second.kill("SIGINT");
    const all = [...before, ...(await Array.fromAsync(second.lines()))];
    expect(all.filter((line) => line.includes("refunding 75 euros"))).toHaveLength(1);
  });

  test("in production, the assistant does not start without a model", async () => {
    await using mesh = await running();
    const support = mesh.start("agents/support.ts", { ...NO_MODEL, NODE_ENV: "production" });
    expect((await support.exited).code).toBe(1);
    expect(support.stderr()).toContain("set PLEXUS_LLM_MODEL");
  });

  test.each([
    [
      "desk",
      ["task", "submit", "desk", "resolve", '{"text":"refund 20"}', "--wait"],
      "refunded 20",
    ],
    ["pipeline", ["entity", "history", "book", "ACME"], "traded"],
    ["research", ["call", "library", "search", '{"query":"tea history"}'], "China"],
    ["tickets", ["task", "ls", "--agent", "replies"], "completed"],
  ])("the roles of template %s suffice under dev --secure", async (template, args, said) => {
    const project = await projectOf(template);
    await using dev = spawnNode(bin, {
      cwd: project.folder,
      args: ["dev", "--secure", "--port", "0"],
      env: { ...NO_MODEL, STAND_IN_WORD_MS: "1" },
    });
    await dev.waitForLine("ready as", SLOW);
    if (template === "tickets") await project.run("node", "publish.ts", "1");
    await expect.poll(() => project.run("node", bin, ...args), PATIENTLY).toContain(said);
    if (template === "desk") {
      await using chat = await openChat(dev);
      await chat.send("Please refund 5");
      await chat.waitFor("I have asked a colleague.");
    } else if (template === "research") {
      await using chat = await openChat(dev, "", []);
      await expectReport(chat, () => project.run("node", bin, "agents", "ls"));
    }
    await dev.kill("SIGINT");
    const log = (await Array.fromAsync(dev.lines())).join("\n");
    expect(log).not.toContain("may not");
    expect(log).not.toMatch(/is repeated .*without a key|has no id/);
  });

  test("the command runs a graph that was written for @plexus/workflow", async () => {
    await using broker = await startBroker();
    desk.write(
      "earlier.mjs",
      `import { END, START, StateGraph } from "@plexus/workflow";
       import { z } from "zod";
       export default new StateGraph({ n: z.number() }, { name: "earlier" })
         .addNode("double", ({ n }) => ({ n: 2 * n })).addEdge(START, "double").addEdge("double", END);`,
    );
    const run = ["workflow", "run", "earlier.mjs", '{"n":2121}', "--server", broker.url];
    expect(await desk.run("node_modules/.bin/plexus", ...run)).toContain("4242");
  });

  test("the command writes a Helm chart whose paths are those of the project", async () => {
    await desk.run(
      "npx",
      "--no",
      "--",
      "plexus",
      "deploy",
      "render",
      "--image",
      "desk:1",
      "--open",
    );
    const values = readFileSync(desk.path("chart", "values.yaml"), "utf8");
    const paths = [...values.matchAll(/^ *(?:cli|meshFile|module): "?([^"\n]+)/gm)];
    expect(paths.map(([, path]) => existsSync(desk.path(path!)))).toEqual(Array(6).fill(true));
    expect(readdirSync(desk.path("chart", "templates"))).toContain("_pod.tpl");
  });

  test("called by pnpm, it installs with pnpm, and the project passes its test", async () => {
    using project = new Project();
    const pnpm = (...args: string[]) => project.run("npx", "--yes", "pnpm@12.30.1", ...args);
    const make = `node "${join(root, "dist", "lib", "plexus.js")}" init`;
    project.write("package.json", JSON.stringify({ scripts: { make } }));
    expect(await pnpm("run", "make")).toContain("pnpm exec plexus call");
    expect(readdirSync(project.folder).filter((name) => name.includes("lock"))).toEqual([
      "pnpm-lock.yaml",
    ]);
    expect(await pnpm("run", "test")).toContain("pass 2");
  });

  test("keeps what a new repository has", async () => {
    using project = new Project();
    project.write("README.md", "Mine");
    project.write("AGENTS.md", "My rules");
    project.write(".gitignore", "secrets");
    project.write(
      "package.json",
      '\uFEFF{"name":"mine","dependencies":{"plexus":"github:me/plexus"}}',
    );
    await project.init("--no-install");
    const read = (name: string): string => readFileSync(project.path(name), "utf8");
    expect(read("README.md")).toBe("Mine");
    expect(read("AGENTS.md")).toBe("My rules");
    expect(read(".gitignore")).toMatch(/^secrets\nnode_modules/);
    expect(JSON.parse(read("package.json"))).toMatchObject({
      name: "mine",
      dependencies: { plexus: "github:me/plexus" },
    });
    expect(existsSync(project.path("vendor"))).toBe(false);
  });
});

/** A broker, and scripts of the project on it. */
async function running() {
  const own = new AsyncDisposableStack();
  const { url } = own.use(await startBroker());
  const start = (script: string, env: Record<string, string | undefined> = {}) =>
    own.use(spawnNode(desk.path(script), { execArgv: [], env: { ...env, PLEXUS_SERVERS: url } }));
  const serve = async (script: string) => {
    const PORT = String(await freePort());
    await start(script, { PORT }).waitForLine("listening", SLOW);
    const headers = { "Content-Type": "application/json", "Idempotency-Key": "one" };
    return (path: string, body?: object) =>
      fetch(
        `http://127.0.0.1:${PORT}${path}`,
        body && { method: "POST", headers, body: JSON.stringify(body) },
      );
  };
  return Object.assign(own, { start, serve });
}

describe("the recipe", { timeout: SLOW }, () => {
  test("of web applications submits and calls", async () => {
    await using mesh = await running();
    for (const name of ["triage", "desk"]) mesh.start(`agents/${name}.ts`);
    const [express, hono] = await Promise.all([
      mesh.serve("express-app.ts"),
      mesh.serve("hono-app.ts"),
    ]);
    const ticket = { text: "refund 20" };
    const { id } = (await (await express("/tickets", ticket)).json()) as { id: string };
    expect(await (await express("/tickets", ticket)).json()).toEqual({ id });
    await expect
      .poll(async () => (await express(`/tickets/${id}`)).json(), PATIENTLY)
      .toEqual({ state: "completed", result: { reply: "We have refunded 20 euros." } });
    expect(await (await hono("/assess", ticket)).json()).toEqual({ refund: 20 });
    expect((await hono("/assess", {})).status).toBe(400);
    const request = `new Request("http://localhost", { method: "POST", body: '{"text":"refund 7"}' })`;
    desk.write(
      "next.mjs",
      `import { POST } from "./route.ts"; console.log(await (await POST(${request})).text());`,
    );
    expect(await mesh.start("next.mjs").waitForLine("refund", SLOW)).toBe('{"refund":7}');
  });

  test("for vitest passes", async () => {
    expect(
      await desk.run("node", "node_modules/vitest/vitest.mjs", "run", "desk.spec.ts"),
    ).toContain("1 passed");
  });
});

async function expectReport(chat: Awaited<ReturnType<typeof openChat>>, agents: () => unknown) {
  await expect.poll(agents, PATIENTLY).toContain("jobs-of-lead");
  expect(await chat.script()).toContain("What shall we find out?");
  await chat.send("Research tea");
  await chat.waitFor("6. [Sample page: tea");
}
