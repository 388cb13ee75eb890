import { assistant, conversation, serve, type Assistant } from "@plexus/assistant";
import { agent, role } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import { startModelServer } from "@plexus/testing";
import { expect, it } from "vitest";
import { z } from "zod";
import { until } from "../../support/assistants.ts";
import { PATIENT, ask, lastText, obedient, orders, untilJobs } from "../../support/jobs.ts";
import { startSecured } from "../../support/secured.ts";

const dig = tool("dig", {
  description: "Digs",
  input: z.object({}),
  background: true,
  approve: true,
  run: () => "gold",
});
const leaf = assistant("leaf", { tools: [dig] });
const mid = assistant("mid", { tools: [{ assistant: "leaf", background: true }] });
const lead = assistant("lead", {
  tools: [{ assistant: "mid", background: true }],
  reminders: true,
  forgettable: true,
  protection: "confidential",
});
const bare = assistant("bare", { tools: [{ ...dig, approve: false }] });

it("three levels of jobs work with the documented roles, and forgetting the user reaches all of them", async () => {
  await using opened = new AsyncDisposableStack();
  const provider = opened.use(await startModelServer());
  provider.always(obedient);
  const secured = opened.use(
    await startSecured([
      ...[lead, mid, leaf].map((one) => role(one.name, { hosts: [one], models: true })),
      role("bare", { hosts: [{ assistant: "bare" }], models: true }),
      role("web", { runs: [lead, bare] }),
    ]),
  );
  const host = async (one: Assistant) => {
    const mesh = await secured.join(one.name, one.name);
    const model = { model: "stub", baseUrl: provider.url };
    const llm = opened.use(await openModels({ fleet: mesh, model }));
    opened.use(await serve(mesh, one, { llm }));
  };
  await Promise.all([lead, mid, leaf, bare].map(host));
  const web = await secured.join("web", "web");
  const chat = conversation(web, lead, "c", { user: "ann" });

  await chat.send(orders([ask("mid", [ask("leaf", [["dig"]])])])).result;
  const asked = (await until(chat.follow(), ({ type }) => type === "question")).at(-1)!;
  await chat.answer((asked as { id: string }).id, true).result;
  await untilJobs(chat, "completed", "completed", "completed");
  expect(await lastText(chat)).toContain("gold");
  await chat.send(orders([["set_reminder", { note: "Rest", delay: "10ms" }]])).result;
  await untilJobs(chat, "completed", "completed", "completed", "completed");

  const refused = await conversation(web, bare, "c").send(orders([["dig"]])).result;
  expect(refused.text).toMatch(/-of-bare/);

  const admin = await secured.join("admin", "admin");
  const [, ofLeaf] = await chat.jobs();
  const deep = conversation(admin, "leaf", ofLeaf!.conversation!, { user: "ann" });
  expect(JSON.stringify(await deep.history())).toContain("gold");
  await admin.forget("ann");
  expect(JSON.stringify(await deep.history().catch(String))).not.toContain("gold");
}, 90_000);

it("a job fails when a deploy takes the right to its work, and a stop needs no further right", async () => {
  const capabilities = { dig: { input: z.object({}), output: z.null(), durable: true } } as const;
  const Mine = agent("mine", { capabilities });
  const tools = [
    { agent: Mine, background: true },
    { assistant: "leaf", background: true },
  ];
  const boss = assistant("boss", { tools });
  const alone = assistant("boss", { jobs: {} }); // all its hosts would get the rights that the tools imply
  await using opened = new AsyncDisposableStack();
  const provider = opened.use(await startModelServer());
  provider.always(obedient);
  const secured = opened.use(
    await startSecured([
      role("full", { hosts: [alone], submits: [Mine], runs: [leaf], models: true }),
      role("narrow", { hosts: [alone], models: true }),
      role("worker", { hosts: [leaf, Mine], models: true }),
    ]),
  );
  const host = async (name: string, one: Assistant) => {
    const mesh = await secured.join(name, name);
    const llm = opened.use(
      await openModels({ fleet: mesh, model: { model: "stub", baseUrl: provider.url } }),
    );
    return { mesh, served: opened.use(await serve(mesh, one, { llm })) };
  };
  const [full, worker] = await Promise.all([host("full", boss), host("worker", leaf)]);
  const signals: AbortSignal[] = [];
  await worker.mesh.host(
    Mine,
    { dig: (_, { signal }) => (signals.push(signal), new Promise<null>(() => undefined)) },
    { drainTimeout: "100ms" },
  );
  const stopped = () => signals.map(({ aborted }) => aborted);
  const chat = conversation(full.mesh, boss, "c");
  await chat.send(orders([["mine_dig"]])).result;
  await expect.poll(stopped, PATIENT).toEqual([false]);
  await chat.stop();
  await expect.poll(stopped, PATIENT).toEqual([true]);

  await chat.send(orders([["mine_dig"], ask("leaf", [["dig"]])])).result;
  await untilJobs(chat, "canceled", "running", "waiting");
  await full.served.drain();
  await host("narrow", boss);
  await untilJobs(chat, "canceled", "failed", "failed");
  for (const { error } of (await chat.jobs()).slice(1)) expect(error).toContain("narrow");
}, 120_000);
