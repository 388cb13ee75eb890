// The budgets `calls` and `time` in turns and jobs. test/conformance/executions has the usual case.
import { assistant, conversation, serve } from "@plexus/assistant";
import { ASSISTANT_PREFIX, agent, type Budget } from "@plexus/core";
import { tool } from "@plexus/llm";
import { scriptedModel } from "@plexus/testing";
import { expect, it } from "vitest";
import { z } from "zod";
import { PATIENT, atRest } from "../../support/jobs.ts";
import { useMeshes } from "../../support/mesh.ts";
import { refusal } from "../../support/service-tool.ts";

const meshes = useMeshes();
const empty = { input: z.null(), output: z.void(), idempotent: true } as const;
const Front = agent("front", { capabilities: { ask: empty } });
const Stock = agent("stock", { capabilities: { look: empty } });

interface Variant {
  readonly approve?: true;
  readonly background?: true;
  /** Runs in the tool, before and after it tries its three calls. */
  readonly before?: () => Promise<unknown>;
  readonly after?: () => void;
}

/** Hosts an assistant whose tool notes how many of three calls succeed, in each of its runs. */
async function start({ before, after, ...options }: Variant) {
  const [mesh, front] = await Promise.all([meshes.join(), meshes.join()]);
  const succeeded: number[] = [];
  const look = tool("look", {
    description: "Looks",
    input: z.object({}),
    ...options,
    async run() {
      await before?.();
      const calls = await Promise.allSettled([1, 2, 3].map(() => mesh.get(Stock).look(null)));
      succeeded.push(calls.filter(({ status }) => status === "fulfilled").length);
      after?.();
    },
  });
  const model = scriptedModel([{ toolCalls: [{ name: "look", input: {} }] }, "Done.", "Read."]);
  await mesh.host(Stock, { look: () => undefined });
  const host = await serve(mesh, assistant("clerk", { model, tools: [look] }));
  const send = () => conversation(front, "clerk", "c").send("Look.", { unattended: true });
  await front.host(Front, { ask: async () => void (await send().accepted) });
  await mesh.agents.waitFor("front");
  await front.agents.waitFor(ASSISTANT_PREFIX + "clerk");
  return {
    front,
    chat: conversation(mesh, "clerk", "c"),
    ask: (budget: Budget) => mesh.get(Front).ask(null, { budget }),
    runs: () => succeeded,
    [Symbol.asyncDispose]: () => host.drain(),
  };
}

it("a turn's own commands for a job are not counted", async () => {
  await using clerk = await start({ background: true });
  await clerk.ask({ calls: 3 }); // the message takes one
  await expect.poll(clerk.runs, PATIENT).toEqual([2]);
});

it("a tool that runs again after an outage has its own count", async () => {
  let outages = 1;
  const after = () => {
    if (outages-- > 0) throw refusal(503, { "retry-after": "0" });
  };
  await using clerk = await start({ after });
  await clerk.ask({ calls: 4 });
  await expect.poll(clerk.runs, PATIENT).toEqual([3, 3]);
});

it("a tool counts from zero once the process with the count has ended", async () => {
  const closed = Promise.withResolvers<void>();
  await using clerk = await start({ before: () => closed.promise });
  await clerk.ask({ calls: 2 });
  await clerk.front.close().then(closed.resolve);
  await expect.poll(clerk.runs, PATIENT).toEqual([2]);
});

it("an approved call is not held to the calls that its request has left", async () => {
  await using clerk = await start({ approve: true });
  await clerk.ask({ calls: 1 });
  const question = (await atRest(clerk.chat)).find((one) => one.type === "question");
  await clerk.chat.answer(question!.id, true).accepted;
  await expect.poll(clerk.runs, PATIENT).toEqual([3]);
});
