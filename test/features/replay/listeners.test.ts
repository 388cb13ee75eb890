import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { role } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { afterAll, expect, test } from "vitest";
import type { EventFinding } from "../../../packages/cli/src/replay/event-findings.ts";
import type { EventReport } from "../../../packages/cli/src/replay/event-report.ts";
import { plexus } from "../../support/cli.ts";
import { gate, meshName, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { sized } from "../../support/size.ts";
import { Issue, Issues, Sorted, Triage, hostTriage } from "./triage.ts";

const meshes = useMeshes();
const cwd = mkdtempSync(join(tmpdir(), "plexus-replay-test-"));
afterAll(() => rmSync(cwd, { recursive: true }));
const ISSUES = 12;
const SLOW = { timeout: 120_000 };
type Texts = Record<string, string>;

/** Handles two events of each issue, and closes the connection. */
async function record(mesh: Mesh): Promise<void> {
  for (const text of ["It fails.", "A crash."])
    for (const n of upTo(ISSUES)) await mesh.publish(Issues, { issue: String(n), text });
  const llm = await hostTriage(mesh);
  const open = async () => (await mesh.questions.list()).questions;
  await expect.poll(open).toHaveLength(1);
  await mesh.questions.answer((await open())[0]!.id, true);
  const ended = async () => (await mesh.tasks.search({ state: "completed" })).total;
  await expect.poll(ended).toBe(ISSUES);
  await llm[Symbol.asyncDispose]();
  await mesh.close();
}

function run(changes: Texts, args: string[], more: Texts = {}) {
  const env = {
    PLEXUS_SERVERS: meshes.broker.url,
    PLEXUS_MESH: meshes.name,
    CHANGES: JSON.stringify(changes),
    ...more,
  };
  const program = join(import.meta.dirname, "program.ts");
  return plexus(["replay", "triage.sort", "--definition", program, ...args], {
    cwd,
    env,
    alone: true,
  });
}

async function replay(changes: Texts, args: string[] = [], env: Texts = {}) {
  const { stdout, stderr, code } = await run(changes, ["--json", ...args], env);
  expect(stdout || stderr).toContain("verdict");
  return {
    ...(JSON.parse(stdout) as EventReport & { verdict: string; events: EventFinding[] }),
    code,
  };
}

async function lastSequences() {
  const { streams } = await jetstreamManager(await meshes.nats());
  const all = (await Array.fromAsync(streams.list())).filter(
    ({ config }) => config.name.includes(meshes.name) && config.storage === "file",
  );
  expect(all.length).toBeGreaterThan(5);
  return Object.fromEntries(all.map(({ config, state }) => [config.name, state.last_seq]));
}

const REGRESSIONS = {
  label: "value emit sorted: value.label",
  dropped: "dropped emit sorted",
  added: "added emit urgent",
  key: "key emit sorted",
  amount: "value command issue.note: value.amount",
  failure: "failure fails with AGENT_FAILED",
};

test("each regression is found in its own event, and nothing reaches the mesh", SLOW, async () => {
  await record(await meshes.join());
  const before = await lastSequences();
  const nats = await meshes.nats();
  const heard = nats.subscribe(`${meshes.name}.evt.>`);
  await nats.flush();
  const expected = {
    ...REGRESSIONS,
    effect: "added run close",
    string: "added run close",
    publish: "added publish urgent",
  };
  const names = [...Object.keys(expected), "plain", "bucket", "halt"];
  const changes = Object.fromEntries(names.entries());
  const found = await replay(changes, ["--run", "ask", "--html", "report.html"]);
  const lines = found.events.flatMap(({ event, aspects }) =>
    aspects
      .filter(({ kind }) => kind !== "wording")
      .map(({ kind, of }) => `${changes[event.key]}: ${kind} ${of}`),
  );
  expect(lines.toSorted()).toEqual(
    Object.entries(expected)
      .map((one) => one.join(": "))
      .concat("label: value run ask: result.object.label")
      .toSorted(),
  );
  expect(found).toMatchObject({ code: 1, verdict: "incomplete", counts: { same: 0, failed: 3 } });
  expect(readFileSync(join(cwd, "report.html"), "utf8")).toContain(
    "Would now: emit urgent (1 group)",
  );
  expect(await run({ "*": "early" }, ["--fresh"])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("before it hosts triage"),
  });
  expect(await lastSequences()).toEqual(before);
  expect(heard.getReceived()).toBe(0);
});

test.for(Object.entries(REGRESSIONS).slice(0, sized(1, 6)))(
  "a change of one event exceeds the noise: %s",
  SLOW,
  async ([change, aspect]) => {
    await record(await meshes.join());
    const { code, noise } = await replay({ 3: change }, ["--run", "ask", "--noise", "--usd", "9"]);
    expect(code).toBe(1);
    expect(
      noise!.aspects.filter((one) => one.exceeded).map(({ kind, of }) => `${kind} ${of}`),
    ).toContain(change === "label" ? "value run ask: result.object.label" : aspect);
  },
);

test.runIf(sized(false, true))(
  "at most 5 of 100 replays without a change raise an alarm",
  { timeout: 1_800_000 },
  async () => {
    let alarms = 0;
    for (const _ of upTo(100)) {
      const mesh = meshName();
      await record(await meshes.join({ mesh }));
      const { code } = await replay({}, ["--run", "ask", "--noise", "--usd", "9", "--mesh", mesh]);
      alarms += Number(code !== 0);
    }
    console.log(`${alarms} of 100 replays have raised an alarm`);
    expect(alarms).toBeLessThanOrEqual(5);
  },
);

test(
  "a replay stops at its cap and resumes, and other words, UUIDs and times are no change",
  SLOW,
  async () => {
    await record(await meshes.join());
    const first = await replay({}, ["--run", "ask", "--usd", "0.055"]);
    expect(first).toMatchObject({
      code: 1,
      stopped: "cap",
      spentUsd: 0.05,
      counts: { changed: 0 },
    });
    expect(await replay({}, ["--run", "ask"])).toMatchObject({
      code: 0,
      reused: 5,
      spentUsd: 0.07,
      counts: { replayed: ISSUES, changed: 0 },
    });
  },
);

test("a key chooses its events, and a misspelled effect does not pass", SLOW, async () => {
  await record(await meshes.join());
  const { code, stdout } = await run({}, ["--key", "0", "--since", "1h", "--run", "aks"]);
  expect(code).toBe(1);
  expect(stdout).toContain("None of 1 groups changed, and the replay is incomplete");
  expect(stdout).toContain("--run aks: the handler has called no such effect");
});

test("events whose records have expired are not called unchanged", SLOW, async () => {
  await record(await meshes.join());
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.update(`${meshes.name}-results`, { max_age: 1e8, duplicate_window: 1e8 });
  const found = await replay({});
  expect(found).toMatchObject({
    code: 1,
    verdict: "incomplete",
    counts: { replayed: 0, missed: 2 * ISSUES },
  });
  expect(Object.keys(found.reasons.skipped)).toEqual([expect.stringContaining("expired")]);
});

const SecretIssue = { ...Issue, protection: "confidential" } as const;

test.for([
  ["in a confidential mesh", Issue, [], { protection: "confidential" }],
  ["the encrypted answers of an entity", SecretIssue, [SecretIssue], {}],
] as const)("a role that only reads can replay %s", SLOW, async ([, entity, reads, options]) => {
  const roles = [
    role("triage", { hosts: [Triage, entity], publishes: [Sorted] }),
    role("reader", { reads: [Triage, ...reads], subscribes: [Issues] }),
  ];
  await using site = await startSecured(roles, { log: silent, ...options });
  await record(await site.join("admin", "admin"));
  const env = {
    PLEXUS_SERVERS: site.url,
    PLEXUS_MESH: "plexus",
    PLEXUS_CREDS: await site.issue("reader", "reader"),
  };
  expect(await replay({}, [], env)).toMatchObject({
    code: 0,
    verdict: "unchanged",
    spentUsd: 0,
    counts: { same: ISSUES },
  });
});

test("a group is replayed without the event that a stop has taken out", SLOW, async () => {
  const mesh = await meshes.join();
  for (const id of ["x", "y"]) await mesh.publish(Issues, { issue: "1", text: id }, { id });
  const refused = gate();
  const first = await mesh.host(Triage, {
    async sort() {
      await mesh.halt(Triage, { finish: true });
      refused.open();
      throw new Error("Not yet.");
    },
  });
  await refused.opened;
  await first.drain();
  await mesh.tasks.stopCascade("x");
  await using _ = await hostTriage(mesh);
  await mesh.resume(Triage);
  const ended = async () => (await mesh.tasks.search({ state: "completed" })).tasks;
  await expect.poll(ended).toMatchObject([{ handles: { stopped: [0] } }]);
  expect(await replay({})).toMatchObject({ code: 0, counts: { same: 1 } });
});
