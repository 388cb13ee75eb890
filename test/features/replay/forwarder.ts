import { randomUUID } from "node:crypto";
import { agent, topic } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { z } from "zod";

const schema = z.object({ text: z.string(), label: z.string().default(() => randomUUID()) });
export const Mails = topic("mails", { schema, durable: true });
const Labeled = topic("labeled", { schema, durable: true });
const Forwarder = agent("forwarder", { capabilities: { forward: { on: Mails } } });

export function hostForwarder(mesh: Mesh, label: string) {
  return mesh.host(Forwarder, {
    forward: ({ text }, context) => context.emit(Labeled, { text, label }),
  });
}

// A replay runs this file as its program.
const label = process.env["FORWARDER_LABEL"];
if (label) await hostForwarder(await connect(), label);
