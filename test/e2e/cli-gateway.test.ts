import { exec } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterEach, beforeEach, expect, test } from "vitest";
import { ERAS, clientOf } from "../interop/mcp/clients.ts";
import { plexus, startPlexus, startShared, type SharedProcess } from "../support/cli.ts";

const root = join(import.meta.dirname, "..", "..");
const template = join(root, "packages", "bundle", "templates", "desk");
const page = readFileSync(join(root, "docs", "gateway", "README.md"), "utf8");
let folder: string;

// Inside the repository, so that the project finds the workspaces' packages.
beforeEach(() => {
  folder = mkdtempSync(join(import.meta.dirname, ".cli-dev-"));
  cpSync(template, folder, { recursive: true, filter: (path) => path !== join(template, "test") });
  declare("");
});
afterEach(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));

function declare(gateway: string, imports = ""): void {
  const text = readFileSync(join(template, "mesh.ts"), "utf8")
    .replaceAll(/^ *(?:support|chat): .*\n/gm, "") // the page does not use them
    .replace(", replicas: 2", "");
  writeFileSync(join(folder, "mesh.ts"), imports + text.replace("  agents: {", `${gateway}$&`));
}

function blocksOf(heading: string, url: string): string[] {
  const section = page.split(/^## /m).find((text) => text.startsWith(heading))!;
  return [...section.replaceAll("http://127.0.0.1:4280", url).matchAll(/```\w+\n(.*?)\n```/gs)].map(
    ([, text]) => text!,
  );
}

/** Runs commands, each followed by what it prints; `…` stands for anything. */
async function runBlocks([command, printed, ...rest]: string[], KEY = ""): Promise<void> {
  const { stdout } = await promisify(exec)(command!, { env: { PATH: process.env["PATH"], KEY } });
  expect(stdout).toMatch(
    new RegExp(`^${printed!.replaceAll(/[.?{}]/g, "\\$&").replaceAll(/…|\n/g, ".*")}$`),
  );
  if (rest.length > 0) await runBlocks(rest, KEY);
}

/** The gateway's address, once it offers both agents. */
async function gatewayOf(dev: SharedProcess): Promise<string> {
  const [url] = /http:\S+/.exec(await dev.waitForLine("gateway at", 60_000))!;
  await dev.waitForLine("Try it", 60_000);
  await expect
    .poll(async () => (await fetch(`${url}/agents`)).json())
    .toMatchObject({ agents: [{ name: "desk" }, { name: "triage" }] });
  return url;
}

test("the blocks of the gateway's first page work under plexus dev", async () => {
  await using dev = startShared(["dev", "--port", "0"], {}, folder);
  const url = await gatewayOf(dev);
  for (const [at, heading] of ["Claude Code", "Codex", "Cursor"].entries()) {
    const client = await clientOf(
      ERAS[at % 2]!,
      /http:[^\s"]+/.exec(blocksOf(heading, url)[0]!)![0],
    );
    expect(await client.names()).toEqual(["desk_resolve", "triage_assess"]);
    expect(
      await client.callTool({ name: "triage_assess", arguments: { text: "refund 5" } }),
    ).toMatchObject({ structuredContent: { refund: 5 } });
    await client.close();
  }
  await runBlocks(blocksOf("curl", url));

  const [command, entry, ...calls] = blocksOf("Another company", url);
  const { stdout } = await plexus(command!.split(" ").slice(2), { cwd: folder, alone: false });
  declare(entry!.replace("sha256:…", /sha256:\w+/.exec(stdout)![0]));
  await expect.poll(async () => (await fetch(`${url}/agents`)).status).toBe(401);
  await runBlocks(calls, /pxk_\S+/.exec(stdout)![0]);

  declare("gateway: { prot: 1 },");
  expect(await dev.waitForLine("no gateway runs")).toContain("prot");
  await dev.kill("SIGINT");
});

test("under dev --secure the gateway has its role and avoids a taken port; plexus gateway is a replica of it", async () => {
  await using taken = createServer().listen(0, "127.0.0.1");
  await once(taken, "listening");
  declare(
    `gateway: { port: ${(taken.address() as AddressInfo).port}, questions: true, role: gatewayRole("gateway", { calls: [Triage], submits: [Desk], runs: [{ graph: "ticket" }] }, { questions: true }) },`,
    'import { gatewayRole } from "plexus/gateway"; import { Desk, Triage } from "./contracts.ts";',
  );
  await using dev = startShared(["dev", "--secure", "--port", "0"], {}, folder);
  const url = await gatewayOf(dev);
  await dev.waitForLine("its own port is taken");
  await using replica = startPlexus(["gateway", "--port", "0", "--json"], {}, folder);
  await runBlocks(blocksOf("curl", url));

  const { address, metrics } = JSON.parse(await replica.waitForLine("address")) as Record<
    string,
    string
  >;
  expect(await (await fetch(`${address}/tasks`)).json()).toMatchObject({
    tasks: [{ state: "completed" }],
  });
  expect(await (await fetch(`${metrics}/metrics`)).text()).toMatch(
    /plexus_gateway_requests_total\{status="200".*\} 1/,
  );
  // Its role may only submit, so a call becomes a task that it waits for.
  const called = await fetch(`${url}/agents/desk/resolve`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"text":"Please refund 20 euros"}',
  });
  expect(await called.json()).toEqual({ reply: "We have refunded 20 euros." });
  expect(await replica.kill("SIGTERM")).toMatchObject({ code: 130 });
});
