import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { spawnNode, startBroker, startModelServer } from "@plexus/testing";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { isAlive } from "../../support/cli.ts";
import { PACKAGE, PYTHON, PYTHON_ENV, noPython, pythonOf } from "../../support/python.ts";

const root = join(import.meta.dirname, "..", "..", "..");
const BIN = join(root, "dist", "lib", "plexus.js");
const SLOW = 240_000;
const schema = z.object({ customer: z.string(), text: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true });

describe.skipIf(noPython)("the template python", { timeout: SLOW }, () => {
  let folder: string;
  const run = async (program: string, args: string[], cwd = folder): Promise<string> => {
    const options = { cwd, env: { ...process.env, ...PYTHON_ENV, MYPYPATH: PACKAGE } };
    const ended = await promisify(execFile)(program, args, options).catch(
      (error: Error & { stdout: string }) =>
        Promise.reject(new Error(error.message + error.stdout)),
    );
    return ended.stdout;
  };

  /** Runs `plexus` as the container `desk` does. */
  const startContainer = (given: Record<string, string>, ...args: string[]) => {
    const env = { ...PYTHON_ENV, PLEXUS_LLM_MODEL: "", ...given };
    const node = spawnNode(BIN, { cwd: folder, args, execArgv: [], env });
    onTestFinished(async () => void (await node.kill()));
    return node;
  };

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "plexus-python-"));
    // With a source of its own, the package is not packed.
    writeFileSync(join(folder, "package.json"), '{"dependencies":{"plexus":"github:me/plexus"}}');
    const init = ["init", "--template", "python", "--no-install"];
    await run(process.execPath, [BIN, ...init]);
    mkdirSync(join(folder, "node_modules"));
    symlinkSync(root, join(folder, "node_modules", "plexus"));
    for (const name of ["zod", "@types"])
      symlinkSync(join(root, "node_modules", name), join(folder, "node_modules", name));
  }, SLOW);
  afterAll(() => rmSync(folder, { recursive: true }));

  test("its own tests pass: pytest, the description, and a refund under plexus dev", async () => {
    expect(await run(process.execPath, ["--test", "test/mesh.test.ts"])).toContain("pass 3");
  });

  test("it passes ruff, mypy and tsc, and the user's Python has at most 50 lines", async () => {
    const service = join(folder, "service");
    await run(PYTHON, ["-m", "ruff", "check"], service);
    await run(PYTHON, ["-m", "ruff", "format", "--check"], service);
    expect(await run(PYTHON, ["-m", "mypy", "--strict", "."], service)).toContain("2 source files");
    await run(join(root, "node_modules", ".bin", "tsc"), []);
    const lines = readFileSync(join(service, "desk.py"), "utf8").trimEnd().split("\n");
    expect(lines.length).toBeLessThanOrEqual(50);
  });

  test("a container checks open work with its own service, and refunds nothing", async () => {
    await using broker = await startBroker();
    await using mesh = await connect({ servers: broker.url, http: false });
    // The check must not miss an effect that is inside a recorded one.
    const desk = join(folder, "service", "desk.py");
    const text = readFileSync(desk, "utf8");
    onTestFinished(() => writeFileSync(desk, text));
    const nested = 'await context.effect("a", lambda _: context.effect("b", lambda _: 1))';
    writeFileSync(desk, text.replace("for step in", `${nested}\n    for step in`));
    const env = { PLEXUS_SERVERS: broker.url };
    const host = startContainer(env, "run", "desk");
    await mesh.publish(Tickets, { customer: "ada", text: "Please refund A7." });
    const open = async () => (await mesh.questions.list()).questions;
    await expect.poll(open, { timeout: SLOW }).toHaveLength(1);
    expect(await host.kill("SIGTERM")).toMatchObject({ code: 0 });
    expect(isAlive(pythonOf(host))).toBe(false);
    const [question] = await open();
    await mesh.questions.answer(question!.id, true);

    const check = startContainer(env, "replay", "--open", "desk");
    const said = (await Array.fromAsync(check.lines())).join("\n");
    expect(await check.exited).toMatchObject({ code: 0 });
    expect(said).toContain("Tried 1 of 1");
    expect(said).not.toContain("refunding");
  });

  test("a container whose Python dies starts it again, and pays for no model call twice", async () => {
    await using broker = await startBroker();
    await using mesh = await connect({ servers: broker.url, http: false });
    await using provider = await startModelServer();
    provider.always({ kind: "reply", text: "Hello", latencyMs: 2_000 });
    const model = { PLEXUS_LLM_BASE_URL: provider.url, PLEXUS_LLM_MODEL: "stub-model" };
    const env = { PLEXUS_SERVERS: broker.url, ...model };
    const host = startContainer(env, "run", "desk");
    const replies: unknown[] = [];
    const Replies = topic("replies.{customer}", { schema, durable: true });
    await mesh.subscribe(Replies, (reply) => void replies.push(reply));
    await mesh.publish(Tickets, { customer: "ada", text: "Hi" });
    await expect.poll(() => provider.count, { timeout: SLOW }).toBe(1);
    process.kill(pythonOf(host), "SIGKILL");

    await expect.poll(() => replies, { timeout: SLOW }).toHaveLength(1);
    expect(provider.count).toBe(1);
  });
});
