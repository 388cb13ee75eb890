// An agent whose handlers do things outside effects before they wait.
import { agent, sleep, state } from "@plexus/core";
import { openModels } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import { modelThat } from "./shop.ts";

const task = { input: z.string(), output: z.unknown(), durable: true } as const;
export const Pauses = state("pauses", { schema: z.boolean() });
export const Clerk = agent("clerk", {
  capabilities: {
    lookUp: { input: z.string(), output: z.string(), idempotent: true },
    child: task,
    parent: task,
    calls: task,
    drafts: task,
    streams: task,
    pauses: task,
  },
});

/** @param did hears of each call, and of each pause */
export async function hostClerk(mesh: Mesh, did: (what: string) => void) {
  const llm = await openModels({ model: modelThat(did), maxTokens: 100 });
  const ask = (key: string) => mesh.questions.ask("Go on?", { key });
  return mesh.host(
    Clerk,
    {
      lookUp: (id) => (did("call"), id),
      child: (id) => id,
      async parent(id, context) {
        await (await mesh.submit(Clerk, "child", id, { key: id })).result();
        await context.effect(["note"], () => did("note"));
        await ask(context.id);
      },
      async calls(id, context) {
        await mesh.get(Clerk).lookUp(id);
        await ask(context.id);
      },
      async drafts(prompt, context) {
        await llm.generate("main", prompt);
        await ask(context.id);
      },
      async streams(prompt, context) {
        await llm.stream("main", prompt).answer.catch(() => undefined);
        await ask(context.id);
      },
      async pauses(_, context) {
        await context.effect(["note"], () => did("note"));
        while ((await mesh.state(Pauses).get("all"))?.value) await (did("pause"), sleep(100));
        await ask(context.id);
      },
    },
    { drainTimeout: "100ms" },
  );
}
