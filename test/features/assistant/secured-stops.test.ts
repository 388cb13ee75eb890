import { assistant, conversation, serve, type Assistant } from "@plexus/assistant";
import { agent, conversationThread, role, sleep } from "@plexus/core";
import { tool } from "@plexus/llm";
import { PartnerRights, connect, type Mesh } from "@plexus/mesh";
import { scriptedModel, startBroker, startProxy, type ScriptedRequest } from "@plexus/testing";
import { expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { Source } from "../../../packages/assistant/src/client/source.ts";
import { readState } from "../../../packages/assistant/src/log/state.ts";
import { labelOf } from "../../../packages/assistant/src/team/labels.ts";
import { sessionOf } from "../../../packages/mesh/src/session-of.ts";
import { plexus } from "../../support/cli.ts";
import { silent, upTo } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { TrustedMesh } from "../../support/trusted.ts";

const PATIENT = { timeout: 30_000 };
const BRIEF = { drainTimeout: "100ms" } as const;

const Depot = agent("depot", {
  capabilities: {
    ship: { input: z.object({ to: z.string() }), output: z.string(), durable: true },
  },
});

/** An assistant that passes each message on to one tool. */
function member(name: string, calls: string, spec: Parameters<typeof assistant>[1]): Assistant {
  const reply = ({ messages }: ScriptedRequest) => {
    const to = JSON.stringify(messages)
      .match(/Lyon|Oslo/g)!
      .at(-1);
    const isNew = messages.at(-1)!.role === "user" || !JSON.stringify(messages).includes(calls);
    return isNew ? { toolCalls: [{ name: calls, input: { to, message: to } }] } : "Done.";
  };
  return assistant(name, {
    model: scriptedModel(Array.from({ length: 20 }, () => reply)),
    ...spec,
  });
}

/** Each assistant asks the next one, and the last one submits a task. */
function chain(names: string[], background = false): Assistant[] {
  return names.map((name, at) => {
    const next = names[at + 1];
    return member(name, next ? `ask_${next}` : "depot_ship", {
      tools: [next ? { assistant: next, background } : { agent: Depot, background }],
      ...(background && { jobs: { depth: 4 } }),
    });
  });
}

/** Serves each assistant under its own role. The depot has one slot, which is taken until `release`. */
async function start(team: Assistant[]) {
  const roles = team.map((one) => role(one.name, { hosts: [one], models: true }));
  const warnings: unknown[] = [];
  const secured = await startSecured([...roles, role("depot", { hosts: [Depot] })], {
    log: { ...silent, warn: (_, text) => void warnings.push(text) },
  });
  onTestFinished(async () => secured[Symbol.asyncDispose]());
  const { admin } = secured;
  const meshes = new Map<string, Mesh>();
  const shipped: string[] = [];
  const slot = Promise.withResolvers<string>();
  const ship = ({ to }: { to: string }) => (to ? (shipped.push(to), "") : slot.promise);
  let joined = 0;
  const open = async (name: string, servers = secured.url) => {
    const mesh = await secured.join(`${name}-${joined++}`, name, { servers });
    meshes.set(name, mesh);
    const one = team.find((each) => each.name === name);
    await (one
      ? serve(mesh, one, BRIEF)
      : mesh.host(Depot, { ship }, { ...BRIEF, concurrency: 1 }));
  };
  for (const { name } of [Depot, ...team]) await open(name);
  const first = await admin.submit(Depot, "ship", { to: "" });
  const { store, thread } = new Source(admin, team[0]!.name, conversationThread({ id: "c" }));
  const leases = sessionOf(admin).leases.store;
  return {
    admin,
    secured,
    warnings,
    leases,
    lists: async () => (await leases.keys("shards")).filter((key) => key.includes(".cancels-")),
    url: secured.url,
    meshes,
    shipped,
    open,
    close: (...names: string[]) => Promise.all(names.map((name) => meshes.get(name)!.close())),
    release: () => slot.resolve(""),
    chat: (id = "c") => conversation(admin, team[0]!, id),
    pending: async () => readState(await store.read(thread)).erasures ?? [],
    states: async () =>
      (await admin.tasks.list({ agent: "depot" }))
        .flatMap(({ id, state }) => (id === first.id ? [] : state))
        .toSorted(),
  };
}

it.each([false, true])(
  "repeats a turn's stop after a restart of its host (hand-off: %s)",
  async (handsOff) => {
    const team = chain(["lead", "mid"]);
    if (handsOff) team.unshift(member("front", "transfer_to_lead", { handoffs: [team[0]!] }));
    const { chat, states, open, close, pending } = await start(team);
    const turn = chat().send("Lyon");
    await expect.poll(states, PATIENT).toHaveLength(1);
    await close("mid", "depot");
    await chat().stop();
    await turn.result;
    await close("lead", team[0]!.name);
    await open(team[0]!.name);
    await open("depot");
    await expect.poll(states, PATIENT).toEqual(["canceled"]);
    await open("mid");
    await expect.poll(pending, PATIENT).toEqual([]);
  },
  120_000,
);

it("keeps a colleague's conversation and its next work while a stop is pending", async () => {
  const { admin, chat, states, open, close, release, shipped } = await start(
    chain(["lead", "mid"]),
  );
  const turn = chat().send("Lyon");
  await expect.poll(states, PATIENT).toHaveLength(1);
  await close("mid");
  await chat().stop();
  await turn.result;
  const next = chat().send("Oslo");
  await open("mid");
  release();
  await next.result;
  expect(shipped).toEqual(["Oslo"]);
  expect(JSON.stringify(await conversation(admin, "mid", "lead:c").history())).toContain("Lyon");
}, 120_000);

/** An assistant whose ordinary tool runs until it is canceled. */
function busyWith(name: string, calls: string) {
  const begun = Promise.withResolvers<void>();
  const slow = tool(calls, {
    description: "Looks up",
    input: z.object({}),
    run: (_, { signal }) => (begun.resolve(), sleep(100_000, signal)),
  });
  return { busy: member(name, calls, { tools: [slow] }), begun: begun.promise };
}

it.each(["look_up", "ask_user"])(
  "does not repeat a stop for the tool %s, whose name only looks like a partner's",
  async (name) => {
    const { busy, begun } = busyWith("mid", name);
    const { chat, close, pending } = await start(chain(["lead", "mid"]).with(1, busy));
    const turn = chat().send("Lyon");
    await begun;
    await close("mid");
    await chat().stop();
    await turn.result;
    await expect.poll(pending, PATIENT).toEqual([]);
  },
  120_000,
);

it("stores no stop for an absent speaker's tool that is named after an unrelated assistant", async () => {
  const { busy, begun } = busyWith("lead", "ask_mid");
  const front = member("front", "transfer_to_lead", { handoffs: [busy] });
  const { chat, close, pending } = await start([front, busy, ...chain(["mid"])]);
  const turn = chat().send("Lyon");
  await begun;
  await close("lead");
  await chat().stop();
  await turn.result;
  expect(await pending()).toEqual([]);
}, 120_000);

it.each([false, true])(
  "leaves a stop after a hand-off to the owner only if the speaker is absent (%s)",
  async (isAbsent) => {
    const team = chain(["lead", "mid"]);
    const front = member("front", "transfer_to_lead", { handoffs: [team[0]!] });
    const { chat, states, close, pending } = await start([front, ...team]);
    const turn = chat().send("Lyon");
    await expect.poll(states, PATIENT).toHaveLength(1);
    if (isAbsent) await close("lead");
    await chat().stop();
    await turn.result;
    expect(await pending()).toHaveLength(isAbsent ? 1 : 0);
    await expect.poll(states, PATIENT).toEqual(["canceled"]);
  },
  120_000,
);

it.each([
  ["stop", "mid low", false],
  ["delete", "mid low", true],
  ["stop", "mid depot", false],
  ["stop", "mid depot", true],
  ["delete", "mid low depot", false],
] as const)(
  "%s keeps a queued task from beginning without hosts of %s (jobs: %s), and spares that of another chat",
  async (end, names, background) => {
    const absent = names.split(" ");
    const team = chain(["lead", ...absent.filter((name) => name !== "depot")], background);
    const { chat, states, open, close, release, shipped, meshes } = await start(team);
    await Promise.all([chat().send("Lyon").accepted, chat("d").send("Oslo").accepted]);
    await expect.poll(states, PATIENT).toHaveLength(2);
    await close(...absent);
    await Promise.all([chat()[end](), sleep(5_000)]); // a colleague gets 2 s to answer
    if (!absent.includes("depot")) {
      // The requests of a role that the work is not for neither count nor replace the caller's.
      const stranger = new PartnerRights(meshes.get("depot")!);
      for (const id of ["mid:lead:c", "mid:lead:d"])
        await stranger.cancelLabeled(labelOf("assistant-low", conversationThread({ id }), {}));
    }
    release();
    if (absent.includes("depot")) await open("depot");
    await expect.poll(() => shipped, PATIENT).toContain("Oslo");
    await expect.poll(states, { timeout: 10_000 }).toEqual(["canceled", "completed"]);
    expect(shipped).toEqual(["Oslo"]);
  },
  120_000,
);

it.each([
  ["stop", "mid", "has no host"],
  ["stop", "mid", "has just restarted"],
  ["delete", "mid low", "has no host"],
] as const)(
  "%s keeps a queued task below %s from beginning, although the caller %s",
  async (end, names, caller) => {
    const below = names.split(" ");
    const { chat, states, open, close, release, shipped } = await start(chain(["lead", ...below]));
    await Promise.all([chat().send("Lyon").accepted, chat("d").send("Oslo").accepted]);
    await expect.poll(states, PATIENT).toHaveLength(2);
    await close(...below, "depot");
    await Promise.all([chat()[end](), sleep(5_000)]);
    await close("lead");
    if (caller === "has just restarted") await open("lead");
    release();
    await open("depot");
    await expect.poll(() => shipped, PATIENT).toContain("Oslo");
    await expect.poll(states, { timeout: 10_000 }).toEqual(["canceled", "completed"]);
    expect(shipped).toEqual(["Oslo"]);
  },
  120_000,
);

it("stores a stop at once if the colleague is known to have no host", async () => {
  const { url, chat, states, open, close, release, shipped } = await start(chain(["lead", "mid"]));
  await using network = await startProxy({ target: url });
  await close("lead");
  await open("lead", network.url);
  await chat().send("Lyon").accepted;
  await expect.poll(states, PATIENT).toHaveLength(1);
  await close("mid", "depot");
  await Promise.all([chat().stop(), sleep(1_500)]); // a colleague with a host gets 2 s to answer
  await network.cut();
  release();
  await open("depot");
  await expect.poll(states, PATIENT).toEqual(["canceled"]);
  expect(shipped).toEqual([]);
  await network.heal();
}, 120_000);

it.each([
  ["mid", false],
  ["mid low", false],
  ["mid", true],
])(
  "stores a stop at once if the silent hosts of %s are still listed (jobs: %s)",
  async (names, background) => {
    const below = names.split(" ");
    const team = chain(["lead", ...below], background);
    const { url, chat, states, open, close, release, shipped, lists } = await start(team);
    await using toLead = await startProxy({ target: url });
    await using toOthers = await startProxy({ target: url });
    await close("lead", ...below);
    for (const name of below) await open(name, toOthers.url);
    await open("lead", toLead.url);
    await chat().send("Lyon").accepted;
    await expect.poll(states, PATIENT).toHaveLength(1);
    await close("depot");
    toOthers.hold();
    await chat().stop();
    await expect.poll(lists, { timeout: 1_900 }).toHaveLength(1); // a colleague gets 2 s to answer
    await toLead.cut();
    release();
    await open("depot");
    await expect.poll(states, PATIENT).toEqual(["canceled"]);
    expect(shipped).toEqual([]);
    await Promise.all([toLead.heal(), toOthers.heal()]);
  },
  120_000,
);

it.each([false, true])(
  "a stop with all hosts present attempts nothing beyond a role (jobs: %s)",
  async (background) => {
    const { chat, states, meshes, warnings } = await start(
      chain(["lead", "mid", "low"], background),
    );
    const turn = chat().send("Lyon");
    await expect.poll(states, PATIENT).toHaveLength(1);
    const denied = vi.fn<() => void>();
    for (const mesh of meshes.values())
      sessionOf(mesh).requireOpen().link.refusals.onDenied = denied;

    await chat().stop();
    await turn.result;

    await expect.poll(states, PATIENT).toEqual(["canceled"]);
    expect([denied.mock.calls, warnings]).toEqual([[], []]);
  },
);

it("warns of a list of requests that is full, or cannot be read", async () => {
  const { chat, open, close, release, meshes, leases, lists, warnings } = await start(
    chain(["lead", "mid"]),
  );
  await close("depot");
  const rights = new PartnerRights(meshes.get("lead")!);
  await Promise.allSettled(upTo(10_001).map((n) => rights.cancelTask("depot", `task-${n}`)));
  expect(warnings).toContainEqual(expect.stringContaining("drops its oldest requests"));

  const { key, revision } = (await leases.look((await lists())[0]!))!;
  await leases.write(key, Buffer.from("damaged"), revision, 10_000);
  release();
  await open("depot");
  await chat().send("Lyon").result;
  expect(warnings).toContainEqual(expect.stringContaining("cannot be verified"));
}, 120_000);

it("warns if the broker does not let a host read the stored requests", async () => {
  const permissions = { publish: { deny: [] as string[] } };
  const config = { authorization: { users: [{ user: "depot", password: "x", permissions }] } };
  await using broker = await startBroker();
  await using trusted = new TrustedMesh(broker.url.replace("//", "//depot:x@"));
  permissions.publish.deny.push(`$JS.API.STREAM.INFO.KV_${trusted.name}-leases`);
  await broker.restart({ config });
  const warn = vi.fn<typeof silent.warn>();
  const identity = trusted.authority.issue("depot", "all");
  const mesh = await trusted.connect({ identity, log: { ...silent, warn } });
  await mesh.host(Depot, { ship: ({ to }) => to });

  const task = await mesh.submit(
    Depot,
    "ship",
    { to: "Lyon" },
    { key: "one", onBehalfOf: ["assistant-lead"] },
  );

  expect(await task.result()).toBe("Lyon");
  expect(warn).toHaveBeenCalledWith(expect.anything(), expect.stringContaining("may not read"));
});

it("does not begin a stopped task after a restore on another broker", async () => {
  const { secured, url, chat, states, close, lists } = await start(chain(["lead", "mid"]));
  await Promise.all([chat().send("Lyon").accepted, chat("d").send("Oslo").accepted]);
  await expect.poll(states, PATIENT).toHaveLength(2);
  await close("mid", "depot");
  await chat().stop();
  await expect.poll(lists, PATIENT).toHaveLength(1);
  const [dir, creds] = [secured.authority.folder.path, secured.authority.fileOf("admin")];
  await using target = await startBroker({ config: secured.configOf(1) });
  for (const command of [
    ["backup", `${dir}-backup`, "--server", url, "--creds", creds],
    ["auth", "push", "--dir", dir, "--server", target.url, "--account-only"],
    ["restore", `${dir}-backup`, "--server", target.url, "--creds", creds],
  ])
    expect(await plexus(command)).toMatchObject({ code: 0 });

  await using mesh = await connect({ servers: target.url, creds, http: false, log: silent });
  const shipped: string[] = [];
  await mesh.host(Depot, { ship: ({ to }) => (shipped.push(to), to) });

  await expect
    .poll(async () => (await mesh.tasks.list()).map(({ state }) => state).toSorted(), PATIENT)
    .toEqual(["canceled", "completed", "completed"]);
  expect(shipped).not.toContain("Lyon");
}, 120_000);

it("does not begin a task that was stopped while its host was disconnected", async () => {
  const { url, chat, states, open, close, release, shipped } = await start(chain(["lead", "mid"]));
  await using network = await startProxy({ target: url });
  release();
  await close("depot");
  await open("depot", network.url);
  await chat("d").send("Oslo").result;
  await network.cut();
  const turn = chat().send("Lyon");
  await expect.poll(states, PATIENT).toHaveLength(2);
  await close("mid");
  await chat().stop();
  await turn.result;
  await network.heal();
  await expect.poll(states, PATIENT).toEqual(["canceled", "completed"]);
  expect(shipped).toEqual(["Oslo"]);
  await close("depot");
}, 120_000);

it("ends a job whose own conversation was stopped, while that stop is pending", async () => {
  const lead = member("lead", "ask_mid", { tools: [{ assistant: "mid", background: true }] });
  const { admin, chat, states, close } = await start([lead, ...chain(["mid", "low"])]);
  await chat().send("Lyon").result;
  await expect.poll(states, PATIENT).toHaveLength(1);
  await close("low", "depot");
  const job = async () => (await chat().jobs()).find(({ id }) => id === "job-1")!;
  await conversation(admin, "mid", (await job()).conversation!).stop();
  await expect.poll(job, PATIENT).toHaveProperty("endedAt");
}, 120_000);
