import {
  assistant,
  conversation,
  listAllConversations,
  listConversations,
  onTopic,
  type AssistantOptions,
} from "@plexus/assistant";
import { MeshError, agent, topic } from "@plexus/core";
import { tool, type RunContext } from "@plexus/llm";
import { continueLoop, pausedLoops, waitingWork } from "@plexus/mesh";
import { beforeEach, describe, expect, it } from "vitest";
import { z } from "zod";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";
import { PATIENT, ask, atRest, lastText, obedient, orders, untilJobs } from "../../support/jobs.ts";
import { pauseAfter } from "../../support/loops.ts";
import { metric } from "../../support/mesh.ts";

const rig = useAssistants();
const EVENT = { unattended: true };
const FOR_AN_HOUR = new MeshError("RATE_LIMITED", "Later.", {
  details: { retryAfterMs: 3_600_000 },
});
/** The error that the assistant's instructions throw. */
let trouble: Error | undefined;
let stamps: unknown[];
beforeEach(() => {
  [trouble, stamps] = [undefined, []];
  rig.provider.always(obedient);
});

const spec = { description: "Works", input: z.object({}) };
const run = (_: unknown, { context }: RunContext) => stamps.push(context);
const tools = [tool("stamp", { ...spec, run }), tool("dig", { ...spec, background: true, run })];
const calling = (name: string, input = {}) => ({
  kind: "reply" as const,
  toolCalls: [{ id: "c", name, input }],
});
function failIfTroubled(): void {
  if (trouble) throw trouble;
}

async function open(more: AssistantOptions = {}) {
  const clerk = assistant("clerk", {
    tools,
    instructions: () => (failIfTroubled(), "Work."),
    ...more,
  });
  const { mesh, drain } = await rig.host(clerk);
  const chat = conversation(mesh, "clerk", "c", { user: "ann" });
  const letters = () => mesh.tasks.deadLetters.list();
  return {
    clerk,
    mesh,
    drain,
    chat,
    letters,
    untilPostponed: () =>
      expect
        .poll(async () => (await chat.details()).postponed?.waitsFor, PATIENT)
        .toBe("rate-limit"),
    ends: async () => (await atRest(chat)).filter((one) => one.type === "turn-end"),
    retry: async () => (await mesh.tasks.deadLetters.retry((await letters())[0]!.id)).result(),
  };
}

describe("a turn that nobody waits for", () => {
  it("waits through a rate limit and a deploy, and repeats no recorded step", async () => {
    const { clerk, chat, drain, untilPostponed, ends } = await open();
    rig.provider.next(calling("stamp"), {
      kind: "status",
      status: 429,
      headers: { "retry-after": "6" },
    });
    await chat.send("Invoice 7", EVENT).accepted;
    await untilPostponed();
    await drain();
    await rig.host(clerk);
    expect(await ends()).toMatchObject([{ status: "completed", text: "heard: 1" }]);
    expect([stamps.length, rig.provider.calls.length]).toEqual([1, 3]);
  });

  it("is listed as waiting work, as is the failed turn of a person", async () => {
    const mesh = await rig.meshes.join();
    const { clerk, chat, drain, untilPostponed } = await open();
    const waits = () => expect.poll(() => waitingWork(mesh), PATIENT);
    trouble = FOR_AN_HOUR;
    await expect(chat.send("Hello?").result).rejects.toMatchObject({ code: "RATE_LIMITED" });
    const remedy = expect.stringContaining("do not run again");
    await waits().toMatchObject([{ kind: "failed turn", reason: "rate-limit", count: 1, remedy }]);

    await chat.send("Invoice 7", EVENT).accepted;
    await untilPostponed();
    await drain();
    await waits().toMatchObject([{ kind: "turn", reason: "no host", count: 1 }]);
    await mesh.halt(`assistant-${clerk.name}`);
    await waits().toMatchObject([
      { reason: "halted", command: `plexus resume assistant-${clerk.name}` },
    ]);

    await mesh.resume(`assistant-${clerk.name}`);
    await rig.host(clerk);
    await chat.stop();
    await waits().toEqual([]);
  });

  it("lets a person go first, and keeps its place before later events", async () => {
    const { chat, untilPostponed, ends, letters } = await open();
    trouble = FOR_AN_HOUR;
    await chat.send("Invoice 7", EVENT).accepted;
    await chat.send("Invoice 8", EVENT).accepted;
    await chat.send("Invoice 9", EVENT).accepted;
    await untilPostponed();
    await expect(chat.send("Hello?").result).rejects.toMatchObject({ code: "RATE_LIMITED" });
    await untilPostponed();
    trouble = undefined;
    await chat.send("Now?").result;
    const answered = (await ends()).filter(({ status }) => status === "completed");
    expect(answered.map(({ text }) => /Now|Invoice \d/.exec(text)?.[0])).toEqual([
      "Now",
      "Invoice 7",
      "Invoice 8",
      "Invoice 9",
    ]);
    expect(await letters()).toEqual([]);
  });

  it("waits if its check meets a rate limit", async () => {
    const { chat, untilPostponed } = await open({ checks: { before: failIfTroubled } });
    trouble = FOR_AN_HOUR;
    await chat.send("Invoice 7", EVENT).accepted;
    await untilPostponed();
    expect(rig.provider.calls).toEqual([]);
  });

  it("is listed as busy while it waits, and can be stopped", async () => {
    const { mesh, chat, untilPostponed, ends } = await open();
    trouble = FOR_AN_HOUR;
    await chat.send("Invoice 7", EVENT).accepted;
    await untilPostponed();
    const busy = { conversations: [{ busy: true }] };
    expect(await listConversations(mesh, "clerk", { user: "ann" })).toMatchObject(busy);
    expect(await listAllConversations(mesh, "clerk")).toMatchObject(busy);
    await chat.stop();
    expect(await ends()).toMatchObject([{ status: "stopped" }]);
  });

  it("waits in an assistant that works as a job, and after a hand-off", async () => {
    let refusals = 1;
    const instructions = () =>
      refusals-- > 0 ? Promise.reject(new MeshError("RATE_LIMITED", "Later.")) : "Work.";
    await rig.host(assistant("expert", { instructions }));
    await rig.host(assistant("aide", { handoffs: [{ assistant: "expert" }] }));
    const { chat } = await open({ tools: [{ assistant: "aide", background: true }] });
    await chat.send(orders([ask("aide", [["transfer_to_expert"]])])).result;
    await untilJobs(chat, "completed");
    expect(refusals).toBe(-1);
  });
});

it("a task that awaits the answer gets the error, also if its message has an id", async () => {
  const { mesh, chat, letters } = await open();
  const Desk = agent("desk", {
    capabilities: { ask: { input: z.string(), output: z.string(), durable: true } },
  });
  await mesh.host(Desk, {
    ask: (text, { id }) =>
      chat.send(text, { id }).result.then(
        () => "answered",
        () => "passed to staff",
      ),
  });
  trouble = FOR_AN_HOUR;
  expect(await (await mesh.submit(Desk, "ask", "Invoice 7")).result()).toBe("passed to staff");
  expect(await letters()).toEqual([]);
});

async function failed(more?: AssistantOptions) {
  const opened = await open(more);
  trouble = new MeshError("UNAUTHORIZED", "No access to Invoice 7.");
  const attachments = [{ mediaType: "text/plain", data: Buffer.from("42 euros. ".repeat(500)) }];
  await expect(opened.chat.send("Invoice 7", { ...EVENT, attachments }).result).rejects.toThrow(
    /No access|A check/,
  );
  trouble = undefined;
  expect(await opened.letters()).toHaveLength(1);
  return opened;
}

describe("the dead letter of a turn", () => {
  it.each([0, 1])("is answered by its retry after %i other turns", async (others) => {
    const { chat, retry, letters, ends } = await failed();
    if (others > 0) await chat.send("Hello").result;
    await retry();
    expect(await ends()).toHaveLength(2 + others);
    expect(await lastText(chat)).toContain("Invoice 7");
    expect(await lastText(chat)).toContain("42 euros");
    expect(await letters()).toEqual([]);
  });

  it("takes no message past its checks", async () => {
    const { chat, retry } = await failed({
      checks: { before: ({ text }) => (failIfTroubled(), { rewrite: text.replace("7", "X") }) },
    });
    await chat.send("Hello").result;
    await retry();
    expect(await lastText(chat)).toContain("Invoice X");
    expect(JSON.stringify(rig.provider.calls)).not.toContain("Invoice 7");
  });

  it("is not retried with the context of a person who has written since", async () => {
    const context = z.object({ role: z.string().default("guest") });
    const { chat, retry } = await failed({ context });
    await chat.send("Hello", { context: { role: "admin" } }).result;
    rig.provider.next(calling("stamp"));
    await retry();
    await expect.poll(() => stamps, PATIENT).toEqual([{ role: "guest" }]);
  });

  it("goes with its conversation", async () => {
    const { chat, letters } = await failed();
    await chat.delete();
    expect(await letters()).toEqual([]);
  });

  it("goes when a person has regenerated the answer", async () => {
    const { chat, letters } = await failed();
    await chat.regenerate().result;
    await expect.poll(letters, PATIENT).toEqual([]);
  });

  it("quotes nothing of a forgettable conversation", async () => {
    const { letters } = await failed({ forgettable: true });
    expect(JSON.stringify(await letters())).not.toContain("Invoice");
  });
});

describe("one message", () => {
  it.each([
    ["dig", {}],
    ["set_reminder", { note: "Again", delay: "1s" }],
  ])("wakes its assistant through %s only as often as jobs.wakeUps allows", async (name, input) => {
    const { chat, ends } = await open({ reminders: true, jobs: { wakeUps: 2 } });
    rig.provider.always(({ messages }) =>
      messages.at(-1)!.role === "tool" ? { kind: "reply", text: "Trying." } : calling(name, input),
    );
    await chat.send("Go.").result;
    await until(chat.follow(), (one) => one.type === "reply" && one.text.includes("limit"));
    expect(await ends()).toHaveLength(3);
    expect(await chat.jobs()).toHaveLength(2);
    await chat.send("Go on.").result;
    expect((await chat.jobs()).length).toBeGreaterThan(2);
    await chat.delete();
  });

  it("ends at maxHops if its turns answer their own events", async () => {
    const Pings = topic("pings", { schema: z.null() });
    const ping = tool("ping", { ...spec, run: (): Promise<unknown> => mesh.publish(Pings, null) });
    const { mesh } = await rig.host(assistant("echo", { tools: [ping] }), {}, { maxHops: 6 });
    await onTopic(mesh, "echo", Pings, { message: () => ({ text: orders([["ping"]]) }) });
    await mesh.publish(Pings, null);
    await expect.poll(() => metric(mesh, "plexus_cascades_stopped_total"), PATIENT).toBe(1);
  });

  it.each([true, false])(
    "pauses if its turns answer each other (unattended: %s)",
    async (unattended) => {
      let turns = 0;
      const send = () =>
        conversation(mesh, "echo", `c${turns}`).send(orders([["ping"]]), { unattended });
      async function again(): Promise<void> {
        if (++turns === 2) await pauseAfter(mesh, 2);
        send().result.catch(() => undefined);
      }
      const { mesh } = await rig.host(
        assistant("echo", { tools: [tool("ping", { ...spec, run: again })] }),
      );
      const Starts = topic("starts", { schema: z.null() });
      await mesh.subscribe(Starts, async () => void (await send().result));
      await mesh.publish(Starts, null);
      await expect.poll(() => pausedLoops(mesh), PATIENT).toMatchObject([{ returns: 2 }]);
      expect(turns).toBe(4);
      const { id } = (await pausedLoops(mesh))[0]!;
      await continueLoop(mesh, id);
      await expect.poll(() => pausedLoops(mesh), PATIENT).toMatchObject([{ returns: 4 }]);
      expect(turns).toBe(6);
      const last = conversation(mesh, "echo", "c6");
      await expect.poll(async () => (await last.details()).postponed?.waitsFor).toBe("loop");
      await mesh.tasks.stopCascade(id);
      await expect.poll(async () => (await last.details()).postponed, PATIENT).toBeUndefined();
      expect((await atRest(last)).at(-1)).toMatchObject({ type: "turn-end", status: "stopped" });
      expect([turns, await mesh.tasks.deadLetters.list()]).toEqual([6, []]);
    },
  );

  it("starts at most jobs.total jobs in its whole tree", async () => {
    await rig.host(assistant("aide", { tools }));
    const { chat } = await open({
      tools: [{ assistant: "aide", background: true }],
      jobs: { total: 5 },
    });
    const branch = ask("aide", [["dig"], ["dig"], ["dig"]]);
    await chat.send(orders([branch, branch])).result;
    await untilJobs(chat, ...Array.from({ length: 5 }, () => "completed"));
    expect(stamps).toHaveLength(3);
  });
});

describe("renewContext", () => {
  const context = z.object({ role: z.string() });
  const remind = orders([["set_reminder", { note: "Dig", delay: "1ms" }]]);

  it("gives a woken turn and its jobs the current context", async () => {
    const { chat } = await open({
      context,
      reminders: true,
      renewContext: ({ user }) => ({ role: `former admin ${user}` }),
    });
    rig.provider.always((request) =>
      lastOf(request).includes("Your reminder") ? calling("dig") : obedient(request),
    );
    await chat.send(orders([["stamp"]]), { context: { role: "admin" } }).result;
    await chat.send(remind, { context: { role: "admin" } }).result;
    await expect
      .poll(() => stamps, PATIENT)
      .toEqual([{ role: "admin" }, { role: "former admin ann" }]);
  });

  it("fails the turn if its result does not fit, and the retry delivers the reminder", async () => {
    let role: unknown = 7;
    const { chat, letters, retry } = await open({
      context,
      reminders: true,
      renewContext: () => ({ role }),
    });
    await chat.send(remind, { context: { role: "admin" } }).result;
    await expect.poll(letters, PATIENT).toHaveLength(1);
    expect(rig.provider.calls).toHaveLength(2);
    await untilJobs(chat, "failed");
    await retry();
    const statuses = async () =>
      (await chat.history()).events.flatMap((one) => (one.type === "job" ? one.job.status : []));
    await expect
      .poll(statuses, PATIENT)
      .toEqual(["scheduled", "running", "failed", "running", "failed"]);
    role = "guest";
    await retry();
    await untilJobs(chat, "completed");
    expect((await chat.jobs())[0]).not.toHaveProperty("error");
    expect(await lastText(chat)).toMatch(/is late[^]*Your reminder/);
  });
});

it("a draining host hands its conversations over while its background tool runs", async () => {
  const gate = Promise.withResolvers<string>();
  const slow = [
    tool("slow", { ...spec, background: true, run: () => (stamps.push(1), gate.promise) }),
  ];
  const { chat, drain } = await open({ tools: slow, version: "old" });
  await chat.send(orders([["slow"]])).result;
  await expect.poll(() => stamps, PATIENT).toHaveLength(1);
  const drained = drain();
  const { mesh } = await open({ tools: slow, version: "new" });
  const versionOf = async (id: string) =>
    (await conversation(mesh, "clerk", id).send("Hi").result).definition?.version;
  await expect
    .poll(() => Promise.all("abcdefgh".split("").map(versionOf)), PATIENT)
    .not.toContain("old");
  gate.resolve("done");
  await drained;
  await untilJobs(chat, "completed");
  expect(stamps).toHaveLength(1);
});
