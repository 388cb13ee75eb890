// A listener that charges, asks and ships. CHANGE names what its release does differently.
import { agent, state, topic } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

const is = (change: string): boolean => process.env["CHANGE"] === change;

const schema = z.object({
  customer: z.string(),
  id: z.string(),
  ...(is("optional field") && { currency: z.string().optional() }),
  ...(is("required field") && { currency: z.string() }),
});
const durable = is("shorter keep") ? ({ keep: "1s" } as const) : true;
const Orders = topic("orders.{customer}", { schema, durable });
const on = { topic: Orders, ...(is("rename") && { replaces: "shop.order" }) };
const Shop = agent(is("rename") ? "store" : "shop", { capabilities: { order: { on } } });

const Euros = z.object({ euros: z.number() });
const Cents = z.object({ cents: z.number() });
const Either = z.union([Cents, Euros.transform(({ euros }) => ({ cents: euros * 100 }))]);
const hasCents = is("effect result") || is("effect result, still read");
const Receipt: z.ZodType = is("effect result, still read") ? Either : hasCents ? Cents : Euros;

const tier = is("state field") && { tier: z.string().default("basic") };
const Customers = state("customers", { schema: z.object({ last: z.string(), ...tier }) });

await using mesh = await connect({ http: false });
await mesh.host(Shop, {
  async order({ customer, id }, context) {
    const say = (what: string) => console.log(`${id} ${what}`);
    const charge = () => (say("charged"), hasCents ? { cents: 400 } : { euros: 4 });
    const key = is("effect key") ? (["charge", id, 2] as const) : (["charge", id] as const);
    const receipt = await context.effect(key, charge, { schema: Receipt });
    const text = is("reworded question") ? `May ${id} be shipped?` : `Ship ${id}?`;
    await mesh.questions.ask(text, { key: context.id, schema: z.boolean() });
    if (is("new effect")) await context.effect(["mail"], () => say("mailed"));
    const customers = mesh.state(Customers);
    await context.effect(
      ["note"],
      async () => void (await customers.set(customer, { last: id, ...(tier && { tier: "gold" }) })),
    );
    const how = is("handler") ? "express" : JSON.stringify(receipt);
    await context.effect(["ship"], () => say(`shipped ${how}`));
  },
});
console.log("hosted");
await shutdownSignal();
