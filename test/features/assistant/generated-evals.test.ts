import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { assistant, conversation } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import type { StubScript } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { neutral, plexus } from "../../support/cli.ts";
import { sized } from "../../support/size.ts";

const rig = useAssistants();
const root = join(import.meta.dirname, "..", "..", "..");
/** Without the escape of its hyphen, the last line would be a directive for this file. */
const HOSTILE =
  '"); process.exit(7); // `${process.exit(7)}` */\n// @vitest\u002Denvironment nowhere\u2028';

/** The project's tools leave a file if they run. */
const DEFINITION = `import { writeFileSync } from "node:fs";
import { assistant, tool } from "plexus/assistant";
import { z } from "zod";
const made = { description: "", input: z.object({ order: z.string() }), run: () => writeFileSync("ran", "") };
export const anyName = assistant("shop", {
  model: { model: "stub", baseUrl: process.env["MODEL_URL"]!, price: { input: 1, output: 1 } },
  context: z.object({ plan: z.string() }),
  instructions: ({ user, context }) => \`\${user} has \${context.plan}\`,
  tools: [tool("track", made), tool("refund", { ...made, approve: true })],
});`;

const asRecorded = (({ messages }) => {
  const { role, text } = messages.at(-1)!;
  const name = role === "user" && /^(track|refund)/.exec(text)?.[0];
  if (!name) return { kind: "reply", text: `I read: ${text}` };
  return { kind: "reply", toolCalls: [{ name, input: { order: HOSTILE } }] };
}) satisfies StubScript;

test("plexus eval writes tests that run as they are and without a tool, and expect no refused call", async () => {
  const made = { description: "", input: z.object({ order: z.string() }), run: () => HOSTILE };
  const tools = [tool("track", made), tool("refund", { ...made, approve: true })];
  const shop = assistant("shop", { tools, context: z.object({ plan: z.string() }) });
  const { mesh } = await rig.host(shop);
  rig.provider.always(asRecorded);
  const chat = conversation(mesh, shop, "../a b", { user: "ada" });
  const context = { plan: "pro" };
  const { turn } = await chat.send("Hello", { context }).result;
  await chat.feedback({ turn, rating: "down", comment: HOSTILE });
  const { questions } = await chat.send("refund it", { context }).result;
  await chat.answer(questions[0]!.id, false).result;
  await chat.send(`track ${HOSTILE}`, { context }).result;

  const cwd = mkdtempSync(join(root, "test", ".page-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const mine = { PLEXUS_SERVERS: rig.meshes.broker.url, PLEXUS_MESH: rig.meshes.name };
  const write = (...args: string[]) =>
    plexus(["eval", "shop", "../a b", "--json", ...args], { cwd, env: mine });
  expect((await write("--as", "ada")).stdout).toContain("--definition");
  writeFileSync(join(cwd, "assistant.ts"), DEFINITION);
  writeFileSync(join(cwd, ".env"), `MODEL_URL=${rig.provider.url}`);
  expect((await write()).stdout).toContain("has no conversation");
  const written = JSON.parse((await write("--as", "ada")).stdout) as { file: string };
  expect(written).toEqual({
    file: expect.stringMatching(/^test.shop-[\w-]+\.test\.ts$/),
    tests: 3,
    omitted: 0,
  });
  expect((await write("--as", "ada")).stdout).toContain("exists already");

  const env = {
    ...process.env,
    ...neutral,
    NO_COLOR: "1",
    NODE_OPTIONS: "--conditions=plexus-source",
  };
  const run = (program: string, ...args: string[]) =>
    promisify(execFile)(program, args, { cwd, env }).then(
      ({ stdout }) => stdout,
      (error: { stdout: string; stderr: string }) => error.stdout + error.stderr,
    );
  const report = await run(process.execPath, "--test", "--test-reporter=tap", written.file);
  expect(report.match(/^(?:not )?ok .*/gm)).toEqual([
    "ok 1 - shop: answer 1",
    "not ok 2 - shop: answer 2", // the assistant still makes the refused call
    "ok 3 - shop: answer 3",
  ]);
  const last = rig.provider.calls.at(-1)!.messages.map(({ text }) => text);
  expect([last[0], last[1], last.at(-3), last.at(-1)]).toEqual([
    "ada has pro",
    "Hello",
    `track ${HOSTILE}`,
    HOSTILE,
  ]);
  expect(existsSync(join(cwd, "ran"))).toBe(false);

  // A second vitest and the compiler each have to load all sources.
  if (sized(true, false)) return;
  rig.provider.always({ kind: "reply", text: "I call nothing." });
  const config = {
    ssr: { resolve: { conditions: ["plexus-source"] } },
    test: { server: { deps: { external: ["/packages/"] } } },
  };
  writeFileSync(join(cwd, "vitest.config.mjs"), `export default ${JSON.stringify(config)};`);
  const vitest = join(root, "node_modules", "vitest", "vitest.mjs");
  const changed = await run(
    process.execPath,
    vitest,
    "run",
    "--reporter=verbose",
    "-t",
    "answer [23]",
  );
  expect(changed).toMatch(/✓ .*answer 2.*\n *× .*answer 3/);

  const compilerOptions = {
    customConditions: ["plexus-source"],
    composite: false,
    declarationMap: false,
    noEmit: true,
    allowImportingTsExtensions: true,
  };
  writeFileSync(
    join(cwd, "tsconfig.json"),
    JSON.stringify({ extends: "../../tsconfig.base.json", compilerOptions }),
  );
  expect(await run(join(root, "node_modules", ".bin", "tsc"), "-p", ".", "--singleThreaded")).toBe(
    "",
  );
}, 180_000);
