import { setTimeout as sleep } from "node:timers/promises";
import { connect, shutdownSignal } from "@plexus/mesh";
import { Basket, Mailer, Notes, Sender, type Order } from "./sender-contracts.ts";

/* A listener that sends without ids. "first" hangs after an order's `cut`, and "next" applies its `change`. */

const isFirst = process.argv[2] === "first";
const mesh = await connect({ http: false });

async function send({ key, sends, cut, change }: Order, contextId: string): Promise<void> {
  const { add, list } = mesh.get(Basket, key);
  if (key.endsWith("command")) await list(process.pid); // a read whose input changes
  for (const [at, { kind, item }] of sends.slice(0, isFirst ? cut : undefined).entries()) {
    const isChanged = !isFirst && change === "value" && at === cut - 1;
    const text = `${key} ${kind} ${isChanged ? "changed" : item}`;
    const id = !isFirst && change === "id" ? `${contextId}:${at}` : undefined;
    if (kind === "publish") await mesh.publish(Notes, text, id ? { id } : {});
    if (kind === "submit") await mesh.submit(Mailer, "mail", text, id ? { key: id } : {});
    if (kind === "command") await add(text, id ? { id } : {});
    if (kind === "stored") await add.send(text, id ? { id } : {});
  }
}

await mesh.host(
  Sender,
  {
    async send(order, context) {
      await send(order, context.id);
      console.log(`sent ${order.key}`);
      if (isFirst) await sleep(600_000);
    },
  },
  { taskConcurrency: 32 },
);
console.log("ready");
await shutdownSignal();
await mesh.close();
