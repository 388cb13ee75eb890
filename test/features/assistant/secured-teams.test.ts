import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assistant, conversation, serve, type Assistant } from "@plexus/assistant";
import { MeshError, agent, conversationThread, role, sleep, type Role } from "@plexus/core";
import { memory, tool } from "@plexus/llm";
import { PartnerRights, type Logger } from "@plexus/mesh";
import { scriptedModel, type ScriptedRequest } from "@plexus/testing";
import { expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { labelOf } from "../../../packages/assistant/src/team/labels.ts";
import { filesWith } from "../../support/forgettable.ts";
import { silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const PATIENT = { timeout: 30_000 };
const SECRET = "cardiology";

const call = (name: string, input: object = {}) => `call ${name} ${JSON.stringify(input)}`;
const ask = (name: string, message: string) => call(`ask_${name}`, { message });

/** Calls the tool that a message names, and repeats anything else. */
function obey({ last, messages }: ScriptedRequest) {
  const [, name, input] =
    (messages.at(-1)!.role === "user" && /^call (\S+) (.*)$/s.exec(last)) || [];
  return name ? { toolCalls: [{ name, input: JSON.parse(input!) as object }] } : last.slice(0, 600);
}

function member(name: string, spec: Parameters<typeof assistant>[1] = {}): Assistant {
  return assistant(name, { model: scriptedModel(Array.from({ length: 40 }, () => obey)), ...spec });
}

const hostOf = (one: Assistant) => role(one.name, { hosts: [one], models: true });
/** A role as a release without derived rights has declared it. */
function released(one: Assistant, runs: Assistant[] = []): Role {
  const { team: _, ...declared } = role(one.name, {
    hosts: [{ ...one, tools: [], handoffs: [] } as Assistant],
    models: true,
    runs,
  });
  return declared;
}

const book = tool("book", {
  description: "Books",
  input: z.object({}),
  approve: true,
  run: () => 1,
});
const Depot = agent("depot", {
  capabilities: {
    ship: { input: z.object({ to: z.string() }), output: z.string(), durable: true },
  },
});

/** Serves each assistant with the role of its name. The first one has the chats. */
async function site(team: Assistant[], roles: Role[]) {
  const folder = await mkdtemp(join(tmpdir(), "plexus-teams-"));
  const secured = await startSecured([...roles, role("web", { runs: [team[0]!] })], {
    log: silent,
    config: { jetstream: { store_dir: folder } },
  });
  onTestFinished(async () => {
    await secured[Symbol.asyncDispose]();
    await rm(folder, { recursive: true, force: true });
  });
  const logged: string[] = [];
  const note = (_fields: unknown, text?: string) => void logged.push(text ?? "");
  const log: Logger = { ...silent, warn: note, error: note, child: () => log };
  const hosts = await Promise.all(team.map(({ name }) => secured.join(name, name, { log })));
  await Promise.all(team.map((one, at) => serve(hosts[at]!, one)));
  const web = await secured.join("web", "web");
  const chat = (id: string, user?: string) => conversation(web, team[0]!, id, { user });
  return { secured, hosts, logged, chat, inClear: (text: string) => filesWith(folder, text) };
}

it("passes an approval through a hand-off and two colleagues with derived rights, and audits it", async () => {
  const ledger = member("ledger", { tools: [book], userApproves: ["book"] });
  const billing = member("billing", { tools: [ledger] });
  const tech = member("tech", { tools: [billing] });
  const sales = member("sales", { handoffs: [tech] });
  const desk = member("desk", { handoffs: [sales], protection: "confidential", forgettable: true });
  const team = [desk, sales, tech, billing, ledger];
  const { secured, hosts, logged, chat, inClear } = await site(team, team.map(hostOf));
  const ada = chat("c", "ada");
  await ada.send(call("transfer_to_sales")).result;
  await ada.send(call("transfer_to_tech")).result;
  const asking = ask("billing", ask("ledger", call("book", { for: SECRET })));
  const { questions, speaker } = await ada.send(asking).result;
  expect(speaker).toBe("tech");
  await ada.answer(questions[0]!.id, true, { asUser: true }).accepted;
  const reports = async () => (await ada.history()).events.filter(({ type }) => type === "report");
  await expect.poll(reports, PATIENT).toHaveLength(1);
  expect(logged).toEqual([]);
  expect(await inClear(SECRET)).toEqual([]);

  await Promise.all(hosts.map((one) => one.audit.flush()));
  const entries = await Array.fromAsync(
    secured.admin.audit.read({ action: "conversation.answer" }),
  );
  const answer = { approved: true, tool: "book", by: "user", question: questions[0]!.id };
  expect(Object.fromEntries(entries.map(({ target, details }) => [target, details]))).toMatchObject(
    {
      "assistant-desk": { ...answer, from: "ledger" },
      "assistant-billing": { ...answer, from: "ledger" },
      "assistant-ledger": answer,
    },
  );
});

it.each([
  ["a user", "ada"],
  ["a conversation without a user", undefined],
])("forgets %s in colleagues and tasks that are not forgettable themselves", async (_, user) => {
  const billing = member("billing", { tools: [Depot] });
  const desk = member("desk", { tools: [billing], forgettable: true });
  const roles = [hostOf(desk), hostOf(billing), role("depot", { hosts: [Depot] })];
  const { secured, chat, inClear } = await site([desk, billing], roles);
  const tasks: string[] = [];
  await (
    await secured.join("depot", "depot")
  ).host(Depot, {
    async ship({ to }, context) {
      tasks.push(context.id);
      await context.effect("label", () => to);
      return to.repeat(200_000); // a blob
    },
  });
  const shipping = ask("billing", call("depot_ship", { to: SECRET }));
  const resultOf = (task: string) => secured.admin.tasks.get(task).result();
  expect((await chat("c", user).send(shipping).result).text).toContain(SECRET);
  expect(await inClear("assistant-billing")).not.toEqual([]);
  expect(await inClear(SECRET)).toEqual([]);

  expect((await secured.admin.forget(user ?? "c")).outcome).toBe("forgotten");
  const asked = conversation(secured.admin, billing, "desk:c", { user });
  await expect(asked.history()).rejects.toMatchObject({ code: "FORGOTTEN" });
  await expect(resultOf(tasks[0]!)).rejects.toMatchObject({ code: "FORGOTTEN" });
  if (user === undefined) return;

  expect((await chat("later", user).send(shipping).result).text).toContain(SECRET);
  await secured.admin.forget(user);
  await expect(resultOf(tasks[1]!)).rejects.toMatchObject({ code: "FORGOTTEN" });
});

it("has the host of a named hand-off convert imported results, with derived rights", async () => {
  const converted: unknown[] = [];
  const chart = {
    inputSchema: z.object({}),
    execute: () => SECRET,
    toModelOutput({ output }: { output: string }) {
      converted.push(output);
      return { type: "text", value: "On file." };
    },
  };
  const spec = { protection: "confidential", forgettable: true } as const;
  const team = [
    member("desk", { ...spec, handoffs: [{ assistant: "sales" }] }),
    member("sales", { handoffs: [{ assistant: "ward" }] }),
    member("ward", { tools: { chart } }),
  ];
  const { chat, logged, inClear } = await site(team, team.map(hostOf));
  const part = { type: "tool-chart", toolCallId: "c", state: "output-available", output: SECRET };
  await chat("c", "ada").import([{ id: "a", role: "assistant", parts: [part] }]);
  expect([converted, logged, await inClear(SECRET)]).toEqual([[SECRET], [], []]);
});

it("refuses a partner that a function chooses if it would store a confidential text in the clear", async () => {
  const billing = member("billing");
  const desk = member("desk", { protection: "confidential", tools: () => [billing, Depot] });
  const own = role("desk", { hosts: [desk], models: true, runs: [billing], submits: [Depot] });
  const { chat, inClear } = await site([desk, billing], [own, hostOf(billing)]);
  for (const message of [ask("billing", SECRET), call("depot_ship", { to: SECRET })])
    expect((await chat("c").send(message).result).text).toContain("are confidential, but");
  expect(await inClear(SECRET)).toEqual([]);
});

it("names the rights that earlier roles lack, and fails only the calls that need them", async () => {
  const ledger = member("ledger", { tools: [book] });
  const [tech, legal] = [member("tech"), member("legal")];
  const sales = member("sales", { handoffs: [tech, legal] });
  const desk = member("desk", { tools: [ledger, Depot], handoffs: [sales] });
  const { logged, chat } = await site(
    [desk, sales, tech, legal, ledger],
    [
      released(desk, [ledger, sales, tech]),
      released(sales, [desk, tech, legal]),
      released(tech, [sales]),
      released(legal, [desk, sales]),
      released(ledger),
    ],
  );
  for (const warning of [
    /Role desk lacks .* submits: \[depot\]/,
    /Role desk lacks .* runs: \[{ assistant: "legal" }\]/,
    /Role tech lacks .* runs: \[{ assistant: "desk" }\]/,
    /Role ledger lacks .* cannot report to assistant desk/,
  ])
    expect(logged).toContainEqual(expect.stringMatching(warning));

  const ada = chat("c", "ada");
  const say = async (text: string) => (await ada.send(text).result).text;
  expect(await say(call("depot_ship", { to: "Lyon" }))).toContain("Role desk may not");
  const { questions, text } = await ada.send(ask("ledger", call("book"))).result;
  expect(text).toContain("You will not be told the outcome");
  await ada.answer(questions[0]!.id, true).accepted;
  expect(await say(ask("ledger", "Is it booked?"))).toContain("Is it booked?");
  expect(logged).toContainEqual(expect.stringContaining("desk is not told the outcome"));

  await say(call("transfer_to_sales"));
  expect(await say(call("transfer_to_tech"))).toContain("Role tech may not speak");
  expect(await say(call("transfer_to_legal"))).toContain("Role desk may not hand");
  expect(await ada.send("Hello?").result).toMatchObject({ status: "completed", speaker: "sales" });
});

it("takes a conversation back from a speaker that has lost its right", async () => {
  const sales = member("sales");
  const desk = member("desk", { handoffs: [sales] });
  const { secured, chat } = await site([desk, sales], [hostOf(desk), hostOf(sales)]);
  await chat("c").send(call("transfer_to_sales")).result;
  await secured.authority.setRoles([released(desk, [sales])]);
  await secured.push();
  const speaker = async () => (await chat("c").send("Hello?").result).speaker ?? "desk";
  await expect.poll(speaker, PATIENT).toBe("desk");
});

it("gives a running team its rights and protection without new credentials", async () => {
  const billing = member("billing");
  const desk = member("desk", { tools: [billing], protection: "confidential", forgettable: true });
  const { secured, chat, inClear } = await site(
    [desk, billing],
    [released(desk), released(billing)],
  );
  const say = async () => (await chat("c", "ada").send(ask("billing", SECRET)).result).text;
  expect(await say()).toMatch(/in the clear.*plexus auth role add <file> and plexus auth push/);
  await secured.authority.setRoles([hostOf(desk), hostOf(billing)]);
  await secured.push();
  await expect.poll(say, PATIENT).toContain(SECRET);
  expect(await inClear(SECRET)).toEqual([]);
  const { places } = await secured.admin.forget("ada");
  expect(places).toContainEqual(expect.objectContaining({ name: "billing", key: "destroyed" }));
});

it("answers without a memory that the role may not use, and fails only the memory's calls", async () => {
  const model = scriptedModel([({ system }) => system ?? "", obey, obey]);
  const desk = assistant("desk", { model, memory: memory("guests") });
  const { logged, chat } = await site([desk], [released(member("desk"))]);
  const say = async (text: string) => (await chat("c", "ada").send(text).result).text;
  expect(await say("Hello?")).toContain("Your memory cannot be read");
  expect(await say(call("remember", { text: "Likes tea" }))).toMatch(/may not|permission/i);
  expect(logged).toContainEqual(expect.stringContaining("answers without its memory"));
});

it("warns of no right if a partner may use its memory", async () => {
  const sales = member("sales", { memory: memory("buyers") });
  const team = [member("desk", { handoffs: [sales] }), sales];
  expect((await site(team, team.map(hostOf))).logged).toEqual([]);
});

it("names the right that lets a role list the dead letters of a graph or an assistant", async () => {
  const desk = member("desk");
  const owners = [desk, { graph: "refund" }];
  await using secured = await startSecured(
    [
      role("host", { hosts: owners, models: true }),
      role("reader", { reads: owners }),
      role("advised", { deadLetters: owners }),
    ],
    { log: silent },
  );
  const reader = await secured.join("reader", "reader");
  const advised = await secured.join("advised", "advised");
  for (const [name, line] of [
    ["workflow-refund", "deadLetters: [refund]"],
    ["assistant-desk", 'deadLetters: [{ assistant: "desk" }]'],
  ]) {
    const refused = reader.tasks.deadLetters.list({ agent: name! });
    await expect(refused).rejects.toMatchObject({ details: { add: [line] } });
    expect(await advised.tasks.deadLetters.list({ agent: name! })).toEqual([]);
  }
});

it("retries the dead letters of turns on hosts that may send no commands to each other", async () => {
  let isBroken = true;
  const instructions = () =>
    isBroken ? Promise.reject(new MeshError("UNAUTHORIZED", "No key.")) : "Sort.";
  const sorter = member("sorter", { instructions });
  const { secured, chat } = await site([sorter], [hostOf(sorter)]);
  await serve(await secured.join("second", "sorter"), sorter);
  const chats = "abcdefgh".split("").map((id) => chat(id));
  await Promise.allSettled(chats.map((one) => one.send("Mail", { unattended: true }).result));
  isBroken = false;
  const { deadLetters } = secured.admin.tasks;
  for (const { id } of await deadLetters.list()) await deadLetters.retry(id);
  for (const one of chats) {
    const last = async () => (await one.history()).events.at(-1);
    await expect.poll(last, PATIENT).toMatchObject({ status: "completed", text: "Mail" });
  }
});

it("does not continue a colleague's turn that was stopped while it had no host, however late its caller is back", async () => {
  let runs = 0;
  const dig = tool("dig", {
    description: "Digs",
    input: z.object({}),
    run: (_, { signal }) => (runs++, sleep(60_000, signal)),
  });
  const aide = member("aide", { tools: [dig] });
  const lead = member("lead", { tools: [aide] });
  await using secured = await startSecured([hostOf(lead), hostOf(aide)], { log: silent });
  const start = async (one: Assistant) => {
    const mesh = await secured.join(one.name, one.name);
    return { mesh, served: await serve(mesh, one, { drainTimeout: "100ms" }) };
  };
  const [away, first] = [await start(aide), await start(lead)];
  const chat = conversation(secured.admin, lead, "c");
  const { result } = chat.send(ask("aide", call("dig")));
  await expect.poll(() => runs, PATIENT).toBe(1);
  await away.served.drain();
  await chat.stop();
  await result;
  await first.mesh.close();
  await start(aide);
  await sleep(3_000);
  await start(lead);
  const last = async () =>
    (await conversation(secured.admin, aide, "lead:c").history()).events.at(-1);
  await expect.poll(last, PATIENT).toMatchObject({ status: "stopped" });
  expect(runs).toBe(1);
}, 90_000);

it.each([
  ["stop", false],
  ["stop", true],
  ["delete", false],
  ["delete", true],
] as const)(
  "%s ends the work below a colleague without a host (jobs: %s), which only its callers may ask for",
  async (end, background) => {
    const signals: AbortSignal[] = [];
    let task = "";
    const work = (signal: AbortSignal) => (
      signals.push(signal),
      sleep(80_000, signal).then(() => "")
    );
    const dig = tool("dig", {
      description: "Digs",
      input: z.object({}),
      timeout: "5m",
      run: (_, { signal }) => work(signal),
    });
    const leaf = member("leaf", { tools: [dig] });
    const toolCalls = [
      { name: "ask_leaf", input: { message: call("dig") } },
      { name: "depot_ship", input: { to: "Lyon" } },
    ];
    const mid = member("mid", {
      model: scriptedModel([{ toolCalls }, "Started."]),
      tools: [
        { assistant: "leaf", background },
        { agent: Depot, background },
      ],
    });
    const lead = member("lead", {
      tools: [{ assistant: "mid", background }],
      protection: "confidential",
    });
    const roles = [lead, mid, leaf, member("other", { tools: [mid] })].map(hostOf);
    await using secured = await startSecured([...roles, role("depot", { hosts: [Depot] })], {
      log: silent,
    });
    const start = async (one: Assistant, name = one.name) =>
      serve(await secured.join(name, one.name), one, { drainTimeout: "100ms" });
    await start(leaf);
    if (end === "stop") await start(leaf, "leaf-2");
    const [away] = await Promise.all([start(mid), start(lead)]);
    const depot = await secured.join("depot", "depot");
    await depot.host(Depot, { ship: (_, { id, signal }) => ((task = id), work(signal)) });
    const chat = conversation(secured.admin, lead, "c");
    await chat.send(ask("mid", "Go")).accepted;
    const running = () => signals.filter(({ aborted }) => !aborted).length;
    await expect.poll(running, PATIENT).toBe(2);
    const idOfLeaf = async () =>
      background
        ? (await chat.jobs()).find((job) => job.assistant === "leaf")?.conversation
        : "mid:lead:c";
    await expect.poll(idOfLeaf, PATIENT).toBeDefined();
    const id = (await idOfLeaf())!;
    const events = async () => (await conversation(secured.admin, leaf, id).history()).events;
    await away.drain();

    const other = new PartnerRights(await secured.join("other", "other"));
    await other.requestCancel("depot", task);
    await other.requestCancel("assistant-leaf", {
      thread: conversationThread({ id }),
      command: "delete",
      input: null,
    });
    expect(await events()).not.toEqual([]);
    await expect.poll(running, PATIENT).toBe(2);

    const ending = chat[end]();
    await expect.poll(running, PATIENT).toBe(0);
    const isOver = async () =>
      end === "stop"
        ? (await events()).at(-1)?.type === "turn-end"
        : !JSON.stringify(await events()).includes("dig");
    await expect.poll(isOver, PATIENT).toBe(true);
    expect(await ending).toBe(true);
    const deleters = async () =>
      (await Array.fromAsync(secured.admin.audit.read({ action: "conversation.delete" }))).flatMap(
        ({ target, actor }) => (target === "assistant-leaf" ? [actor] : []),
      );
    await expect.poll(deleters, PATIENT).toEqual(end === "delete" ? ["lead"] : []);
  },
  120_000,
);

/** Work that lasts until it is canceled. */
function endless() {
  const signals: AbortSignal[] = [];
  return {
    run: (_: unknown, { signal }: { signal: AbortSignal }) => {
      signals.push(signal);
      return sleep(110_000, signal).then(() => "");
    },
    running: () => signals.filter(({ aborted }) => !aborted).length,
  };
}

it.each([
  ["stop", false],
  ["stop", true],
  ["delete", false],
] as const)(
  "%s ends the work below two colleagues without a host (jobs: %s), and spares that of another chat",
  async (end, background) => {
    const { run, running } = endless();
    const jobs = background ? { jobs: { depth: 4 } } : {};
    const dig = tool("dig", {
      description: "Digs",
      input: z.object({}),
      timeout: "5m",
      background,
      run,
    });
    const toolCalls = [
      { name: "ask_leaf", input: { message: call("dig") } },
      { name: "depot_ship", input: { to: "Lyon" } },
    ];
    const reply = ({ last }: ScriptedRequest) => (last === "Go" ? { toolCalls } : "Started.");
    const team = [
      member("lead", { ...jobs, tools: [{ assistant: "mid", background }] }),
      member("mid", { ...jobs, tools: [{ assistant: "low", background }] }),
      member("low", {
        ...jobs,
        model: scriptedModel([reply, reply, reply, reply]),
        tools: [
          { assistant: "leaf", background },
          { agent: Depot, background },
        ],
      }),
      member("leaf", { ...jobs, tools: [dig] }),
    ];
    await using secured = await startSecured(
      [...team.map(hostOf), role("depot", { hosts: [Depot] })],
      { log: silent },
    );
    const hosts = [];
    for (const one of team)
      hosts.push(
        await serve(await secured.join(one.name, one.name), one, { drainTimeout: "100ms" }),
      );
    const depot = await secured.join("depot", "depot");
    await depot.host(Depot, { ship: run }, { drainTimeout: "100ms" });
    const chats = ["c", "d"].map((id) => conversation(secured.admin, "lead", id));
    for (const chat of chats) await chat.send(ask("mid", ask("low", "Go"))).accepted;
    await expect.poll(running, PATIENT).toBe(4);
    await Promise.all(hosts.slice(1, 3).map((one) => one.drain()));

    const label = labelOf("assistant-low", conversationThread({ id: "mid:lead:d" }), {});
    await new PartnerRights(depot).cancelLabeled(label); // the work is not for this role
    await chats[0]![end]();
    await expect.poll(running, PATIENT).toBe(2);
    await sleep(2_000);
    expect(running()).toBe(2);
  },
  120_000,
);

it("cancels a stopped colleague's task when its agent returns before the colleague", async () => {
  const mid = member("mid", { tools: [Depot] });
  const lead = member("lead", { tools: [{ assistant: "mid" }] });
  await using secured = await startSecured(
    [hostOf(lead), hostOf(mid), role("depot", { hosts: [Depot] })],
    { log: silent },
  );
  await serve(await secured.join("lead", "lead"), lead);
  const away = await serve(await secured.join("mid", "mid"), mid);
  const depot = await secured.join("depot", "depot");
  const { run, running } = endless();
  const open = () => depot.host(Depot, { ship: run }, { drainTimeout: "100ms" });
  const first = await open();
  const chat = conversation(secured.admin, lead, "c");
  const turn = chat.send(ask("mid", call("depot_ship", { to: "Lyon" })));
  await expect.poll(running, PATIENT).toBe(1);
  await Promise.all([away.drain(), first.drain()]);
  await secured.admin.halt("assistant-mid"); // the stop command fails at once, and not after a minute
  await chat.stop();
  await turn.result;
  await open();
  const tasks = () => secured.admin.tasks.list({ agent: "depot" });
  await expect.poll(tasks, PATIENT).toMatchObject([{ state: "canceled" }]);
}, 120_000);
