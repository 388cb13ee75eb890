import { setTimeout as sleep } from "node:timers/promises";
import { topic } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

/* A member of a named subscription, which prints each event that it has handled. */

const Numbers = topic("numbers", { schema: z.number(), durable: { partitions: 4 }, key: String });
const mesh = await connect({ http: false });
const handler = async (n: number) => console.log(`handled ${await sleep(20, n)}`);
await mesh.subscribe(Numbers, handler, { name: "count", maxDeliveries: 1 });
console.log("ready");
await shutdownSignal();
await mesh.close();
