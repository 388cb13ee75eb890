// An agent whose work waits in each way, and the changes that a release makes to it.
import { agent, sleep, topic } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";

export function shopContracts(changes: readonly string[] = []) {
  const has = (change: string) => changes.includes(change);
  const lenient = z.object({ id: z.string(), note: z.string().optional() });
  const schema = has("required") ? (lenient.required() as unknown as typeof lenient) : lenient;
  const durable = has("keep") ? ({ keep: "1s" } as const) : true;
  const Orders = topic("orders.{id}", { schema, durable });
  const Parcels = topic("parcels.{id}", { schema: z.object({ id: z.string() }), durable: true });
  const task = { input: z.string(), output: z.unknown(), durable: true } as const;
  const replacing = (name: string) => (has("rename") ? { replaces: `shop.${name}` } : {});
  const Packer = agent("packer", { capabilities: { pack: task } });
  const Shop = agent(has("rename") ? "store" : "shop", {
    capabilities: {
      order: { on: { topic: Orders, ...replacing("order") } },
      ship: { on: { topic: Parcels, gather: true, where: { id: "a" }, ...replacing("ship") } },
      advise: task,
      parent: task,
      named: task,
      remind: { ...task, input: schema },
    },
  });
  return { Orders, Parcels, Packer, Shop };
}

/** Calls the tool `refund` whatever it is asked. @param did hears of each call */
export function modelThat(did: (what: string) => void) {
  const content = [{ type: "tool-call", toolCallId: "1", toolName: "refund", input: "{}" }];
  const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };
  const answer = { content, finishReason: { unified: "tool-calls" }, usage, warnings: [] };
  const doGenerate = async () => (did("model"), answer);
  return {
    specificationVersion: "v4" as const,
    provider: "test",
    modelId: "test",
    supportedUrls: {},
    price: { input: 0, output: 1 },
    doGenerate,
    doStream: () => (did("model"), Promise.reject(new Error("This model does not stream."))),
  };
}

/** @param did hears of each effect that runs */
export async function hostShop(
  mesh: Mesh,
  changes: readonly string[],
  did: (what: string) => void,
) {
  const has = (change: string) => changes.includes(change);
  const { Shop, Packer } = shopContracts(changes);
  const llm = await openModels({ model: modelThat(did), maxTokens: 100 });
  const refund = tool("refund", {
    description: "Refunds.",
    input: z.object({}),
    approve: true,
    run: () => did("refund"),
  });
  const ask = (text: string, key?: string) =>
    mesh.questions.ask(has("reword") ? `${text} Really?` : text, { key, schema: z.boolean() });
  const charge = () => (did("charge"), { euros: 4 }) as never;
  return mesh.host(
    Shop,
    {
      async order({ id }, context) {
        if (has("effect before")) await context.effect(["audit"], () => did("audit"));
        const schema = has("result")
          ? z.object({ cents: z.number() })
          : z.object({ euros: z.number() });
        await context.effect(has("key") ? ["charge", id, 2] : ["charge", id], charge, { schema });
        await mesh.submit(Packer, "pack", id, { key: has("child key") ? `${id} 2` : id });
        const reserve = () => context.effect(["reserve"], () => did("reserve"));
        // The question comes before the other branch has reached its record.
        await Promise.all([
          ask(`Order ${id}?`, context.id),
          has("removed") || sleep(50).then(reserve),
        ]);
      },
      async ship(parcels, context) {
        await context.effect(["label", parcels.length], () => did("label"));
        await ask("Ship?");
      },
      async advise(prompt, context) {
        const key = [has("key") ? "chat" : "ask"] as const;
        const onApproval = mesh.questions.approver();
        await llm.run("main", { prompt, tools: [refund] }, { effects: context, key, onApproval });
      },
      async parent(id, context) {
        const child = await mesh.submit(Packer, "pack", id, { key: has("child key") ? "b" : "a" });
        await context.effect(["note"], () => did("note"));
        return child.result();
      },
      async named(id, context) {
        await context.effect("book", () => did("book"));
        await ask(`Book ${id}?`, context.id);
      },
      remind: () => did("remind"),
    },
    { drainTimeout: "100ms" },
  );
}
