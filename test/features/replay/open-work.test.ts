import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { role } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { afterAll, expect, test } from "vitest";
import { openWorkChecks } from "../../../packages/cli/src/doctor/open-work.ts";
import type { OpenReport } from "../../../packages/cli/src/replay/open-replay.ts";
import { plexus, startPlexus } from "../../support/cli.ts";
import { silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { Clerk, Pauses, hostClerk } from "./clerk.ts";
import { hostShop, shopContracts } from "./shop.ts";

const meshes = useMeshes();
const cwd = mkdtempSync(join(tmpdir(), "plexus-open-test-"));
afterAll(() => rmSync(cwd, { recursive: true }));
const PROGRAM = join(import.meta.dirname, "shop-program.ts");
const SLOW = { timeout: 240_000 };
const PATIENT = { timeout: 60_000 };
const { Orders, Parcels, Packer, Shop } = shopContracts();
const nothing = (): void => {};

/** Leaves 8 open: three events of one order, a group, a tool loop, a parent, a string as a key and a delayed task. */
async function leaveOpen(host: Mesh, client = host): Promise<void> {
  const did: string[] = [];
  await hostShop(host, [], (what) => void did.push(what));
  for (const id of ["1", "1", "1"]) await client.publish(Orders, { id });
  for (const id of ["a", "b"]) await client.publish(Parcels, { id });
  for (const name of ["advise", "parent", "named"] as const) await client.submit(Shop, name, "x");
  await client.submit(Shop, "remind", { id: "1" }, { delay: "1h" });
  await expect.poll(async () => (await client.questions.list()).questions, PATIENT).toHaveLength(4);
  await expect.poll(() => did, PATIENT).toEqual(expect.arrayContaining(["reserve", "note"]));
  await sleep(1_100); // the events are now older than the shorter `keep`
}

async function replay(changes: string, args = ["shop", "--definition", PROGRAM], more = {}) {
  const env = {
    PLEXUS_SERVERS: meshes.broker.url,
    PLEXUS_MESH: meshes.name,
    CHANGES: changes,
    ...more,
  };
  const { stdout, stderr, code } = await plexus(["replay", "--open", "--json", ...args], {
    cwd,
    env,
    alone: true,
  });
  expect(stdout || stderr).toContain("verdict");
  expect(stderr).not.toContain("RAN");
  const { findings, ...report } = JSON.parse(stdout) as OpenReport;
  const found = findings.map(({ queue, verdict, why }) => `${queue} ${verdict}: ${why}`).toSorted();
  return { ...report, code, found };
}

const like = (...patterns: RegExp[]) => patterns.map((one) => expect.stringMatching(one) as string);

function listening() {
  const warnings: string[] = [];
  const log = { ...silent, warn: (_: object, text = "") => void warnings.push(text) };
  return { warnings, log: { ...log, child: () => log } };
}

test(
  "replay --open names what each change does to open work, and changes nothing",
  SLOW,
  async () => {
    const mesh = await meshes.join();
    await leaveOpen(mesh);
    const manager = await jetstreamManager(await meshes.nats());
    const stored = async () =>
      (await manager.streams.list().next())
        .filter(
          ({ config }) =>
            config.name.includes(meshes.name) && /-evt-|questions|effects|tasks/.test(config.name),
        )
        .map(({ config, state }) => [config.name, config.max_age, state.last_seq]);
    await sleep(12_000); // the parent notes its open child after ten seconds
    const before = await stored();

    expect(await replay("")).toMatchObject({
      code: 0,
      verdict: "continues",
      open: 8,
      tried: 8,
      found: [],
    });
    expect(await replay("reword")).toMatchObject({
      code: 0,
      found: like(/named notice.*anew/, /order notice.*anew/, /ship notice.*anew/),
    });
    expect(await replay("reword,key,keep")).toMatchObject({
      code: 1,
      verdict: "fails",
      found: like(
        /advise unjudged.*"ask.1.model"/,
        /named notice.*anew/,
        /order fails.*key of the recorded effect "charge"/,
        /ship notice/,
      ),
    });
    expect((await replay("required")).found).toEqual(
      like(/order fails.*note/, /order fails.*note/, /order fails.*note/, /remind fails.*note/),
    );
    expect((await replay("result,child key")).found).toEqual(
      like(/order fails.*"charge".*cents/, /parent unjudged/),
    );
    expect((await replay("removed", ["shop.order", "--definition", PROGRAM])).found).toEqual(
      like(/order fails.*no longer reaches.*"reserve"/),
    );
    const renamed = await replay("rename", ["store", "--definition", PROGRAM]);
    expect(renamed.found).toEqual(
      like(/advise fails/, /named fails/, /parent fails/, /remind fails.*does not host/),
    );
    expect(await replay("", ["shop", "--definition", PROGRAM, "--limit", "1"])).toMatchObject({
      code: 1,
      verdict: "incomplete",
      open: 8,
      tried: 2,
    });
    expect(await stored()).toEqual(before);
  },
);

test("without a name, it tries each process of the mesh file", SLOW, async () => {
  await leaveOpen(await meshes.join());
  const file = join(cwd, "project.ts");
  writeFileSync(join(cwd, "broken.ts"), `throw new Error("No start.");`);
  const agents = { main: { module: PROGRAM }, other: { module: "./broken.ts" } };
  writeFileSync(file, `export default ${JSON.stringify({ agents })};`);
  expect(await replay("reword", ["--mesh-file", file])).toMatchObject({
    code: 1,
    verdict: "incomplete",
    agents: ["shop"],
    tried: 8,
    found: like(/other unjudged.*No start/s, /named notice/, /order notice/, /ship notice/),
  });
});

test("unchanged code passes, and no model or agent is called for it", SLOW, async () => {
  const mesh = await meshes.join();
  const did: string[] = [];
  await hostClerk(mesh, (what) => void did.push(what));
  for (const name of ["parent", "calls", "drafts", "streams"] as const)
    await mesh.submit(Clerk, name, "x");
  await expect.poll(async () => (await mesh.questions.list()).questions, PATIENT).toHaveLength(4);
  did.length = 0;
  const args = ["clerk", "--definition", PROGRAM];
  expect(await replay("clerk", args)).toMatchObject({
    code: 0,
    tried: 4,
    found: like(/calls notice/, /drafts notice.*a model/, /streams notice.*a model/),
  });
  expect(did).toEqual([]);
});

test("a task that ends while it is tried does not stop the release", SLOW, async () => {
  const mesh = await meshes.join();
  await hostClerk(mesh, nothing);
  const questions = async () => (await mesh.questions.list({ state: "open" })).questions;
  const task = await mesh.submit(Clerk, "pauses", "x");
  await expect.poll(questions, PATIENT).toHaveLength(1);
  await mesh.state(Pauses).set("all", true);
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name, CHANGES: "clerk" };
  const args = ["replay", "--open", "clerk", "--definition", PROGRAM];
  await using running = startPlexus(args, env, cwd);
  await expect.poll(() => running.stderr(), PATIENT).toContain("RAN pause");
  await mesh.questions.withdraw((await questions())[0]!.id);
  await task.cancel();
  await task.result().catch(nothing);
  await mesh.state(Pauses).set("all", false);
  expect(await running.waitForLine("Tried", PATIENT.timeout)).toMatch(/1 of 1 .* All can continue/);
});

test("a starting host and doctor read only a part of a backlog of big tasks", SLOW, async () => {
  const mesh = await meshes.join();
  await hostClerk(mesh, nothing);
  const input = "x".repeat(100_000);
  for (let at = 0; at < 200; at++) await mesh.submit(Clerk, "child", input, { delay: "1h" });
  expect(await openWorkChecks(mesh)).toMatchObject([
    { status: "unknown", detail: expect.stringMatching(/of [1-9]\d+ of 200 open/) },
  ]);
});

test("a replay says so if its program waits without hosting the agent", SLOW, async () => {
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name, CHANGES: "" };
  await using running = startPlexus(["replay", "desk.answer", "--definition", PROGRAM], env, cwd);
  await expect.poll(() => running.stderr(), PATIENT).toContain("has not hosted desk so far");
});

test(
  "a starting host and doctor name open work that the contract does not take",
  SLOW,
  async () => {
    const mesh = await meshes.join();
    await leaveOpen(mesh);
    expect(await openWorkChecks(mesh)).toMatchObject([
      { status: "ok", detail: expect.stringContaining("8 of 8") },
    ]);
    const { warnings, log } = listening();
    await hostShop(await meshes.join({ log }), ["required", "rename"], nothing);
    const about = (pattern: RegExp) => warnings.filter((text) => pattern.test(text));
    await expect.poll(() => about(/1 of 8 open .* wait for shop\.remind/), PATIENT).toHaveLength(1);
    expect(about(/does not fit the schema of \w+\.order.*note/)).toHaveLength(2);
    const said = (await openWorkChecks(mesh)).filter(({ status }) => status === "warn");
    expect(said.map(({ detail }) => detail)).toContainEqual(
      expect.stringMatching(/event 2, event 3/),
    );
  },
);

test("the role of an isolated agent may do all three checks", SLOW, async () => {
  const roles = [role("shop", { hosts: [Shop], submits: [Packer], operates: ["questions"] })];
  await using site = await startSecured(roles, { log: silent, isolated: true });
  const { warnings, log } = listening();
  const admin = await site.join("admin", "admin");
  await leaveOpen(await site.join("old", "shop", { log }), admin);
  expect(await openWorkChecks(admin)).toMatchObject([{ status: "ok" }]);
  const env = {
    PLEXUS_SERVERS: site.url,
    PLEXUS_MESH: "plexus",
    PLEXUS_CREDS: await site.issue("new", "shop"),
  };
  expect(await replay("", undefined, env)).toMatchObject({ code: 0, tried: 8, found: [] });
  expect(warnings.filter((text) => /may not|permission/i.test(text))).toEqual([]);
  await hostShop(await site.join("next", "shop", { log }), ["required"], nothing);
  await expect.poll(() => warnings.join("\n"), PATIENT).toMatch(/does not fit the schema/);
});
