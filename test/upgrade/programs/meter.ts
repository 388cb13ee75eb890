// Publishes readings for a subscription that has no member. Arguments: the topic's keep, and the readings.
import { topic, type Duration } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";

const [keep, ...readings] = process.argv.slice(2);
const durable = { keep: keep as Duration, maxBytes: 1e6 };
const Readings = topic("readings", { schema: z.string(), durable });

await using mesh = await connect();
await mesh.subscribe(Readings, () => {}, { name: "billing" });
await mesh.topics.pause(Readings, "billing");
for (const reading of readings) await mesh.publish(Readings, reading);
console.log(`published ${(await mesh.topics.get("readings")).name}`);
