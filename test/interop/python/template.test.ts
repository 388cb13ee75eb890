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
import { freePort } from "../../support/free-port.ts";
import { PYTHON, PYTHON_ENV, noPython } from "../../support/python.ts";

const root = join(import.meta.dirname, "..", "..", "..");
const BIN = join(root, "dist", "lib", "plexus.js");
const SLOW = 240_000;
const schema = z.object({ customer: z.string(), text: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true });

describe.skipIf(noPython)("the template python", { timeout: SLOW }, () => {
  let folder: string;
  const run = async (program: string, args: string[], cwd = folder): Promise<string> => {
    const options = { cwd, env: { ...process.env, ...PYTHON_ENV } };
    const ended = await promisify(execFile)(program, args, options).catch(
      (error: Error & { stdout: string }) =>
        Promise.reject(new Error(error.message + error.stdout)),
    );
    return ended.stdout;
  };

  /** Runs a script as the entry point of the service `desk` does. */
  const startContainer = async (
    given: Record<string, string>,
    script: string,
    ...args: string[]
  ) => {
    const own = { SERVICE_PORT: String(await freePort()) };
    const env = { ...PYTHON_ENV, ...own, PLEXUS_LLM_MODEL: "", ...given };
    const execArgv = ["--import", "./with-service.ts"];
    const node = spawnNode(script, { cwd: folder, args, execArgv, env });
    const python = Number((await node.waitForLine("runs as process", SLOW)).split(" ").at(-1));
    onTestFinished(async () => {
      if (isAlive(python)) process.kill(python, "SIGKILL");
      await node.kill();
    });
    return { node, python };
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

  test("its own test approves a refund under plexus dev", async () => {
    expect(await run(process.execPath, ["--test", "test/mesh.test.ts"])).toContain("pass 1");
  });

  test("it passes ruff, mypy and tsc, and the user's Python has at most 40 lines", async () => {
    const service = join(folder, "service");
    await run(PYTHON, ["-m", "ruff", "check"], service);
    await run(PYTHON, ["-m", "ruff", "format", "--check"], service);
    expect(await run(PYTHON, ["-m", "mypy", "--strict", "."], service)).toContain("3 source files");
    await run(join(root, "node_modules", ".bin", "tsc"), []);
    const lines = readFileSync(join(service, "desk.py"), "utf8").trimEnd().split("\n");
    expect(lines.length).toBeLessThanOrEqual(40);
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
    const { node: host, python } = await startContainer(env, "agents/desk.ts");
    await mesh.publish(Tickets, { customer: "ada", text: "Please refund A7." });
    await host.waitForLine("waits for a person", SLOW);
    await host.kill("SIGTERM");
    await expect.poll(() => isAlive(python), { timeout: SLOW }).toBe(false);
    const [question] = (await mesh.questions.list()).questions;
    await mesh.questions.answer(question!.id, true);

    const args = ["replay", "--open", "--definition", "agents/desk.ts"];
    const { node: check } = await startContainer(env, BIN, ...args);
    const said = (await Array.fromAsync(check.lines())).join("\n");
    expect(await check.exited).toMatchObject({ code: 0 });
    expect(said).toContain("Tried 1 of 1");
    expect(said).not.toContain("refunding");
  });

  test("a container whose Python dies records its model call, and then ends", async () => {
    await using broker = await startBroker();
    await using mesh = await connect({ servers: broker.url, http: false });
    await using provider = await startModelServer();
    provider.always({ kind: "reply", text: "Hello", latencyMs: 2_000 });
    const model = { PLEXUS_LLM_BASE_URL: provider.url, PLEXUS_LLM_MODEL: "stub-model" };
    const env = { PLEXUS_SERVERS: broker.url, ...model };
    const { node, python } = await startContainer(env, "agents/desk.ts");
    const replies: unknown[] = [];
    const Replies = topic("replies.{customer}", { schema, durable: true });
    await mesh.subscribe(Replies, (reply) => void replies.push(reply));
    await mesh.publish(Tickets, { customer: "ada", text: "Hi" });
    await expect.poll(() => provider.count, { timeout: SLOW }).toBe(1);
    process.kill(python, "SIGKILL");
    expect(await node.exited).toMatchObject({ code: 1 });

    await startContainer(env, "agents/desk.ts");
    await expect.poll(() => replies, { timeout: SLOW }).toHaveLength(1);
    expect(provider.count).toBe(1);
  });
});
