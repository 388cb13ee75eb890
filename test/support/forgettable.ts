import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { agent, entity, journal, state } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";

export const Visits = journal("visits", { forgettable: true, events: { seen: z.string() } });
export const Addresses = state("addresses", { forgettable: true, schema: z.string() });
export const Patient = entity("patient", {
  forgettable: true,
  partitions: 1,
  state: z.array(z.string()),
  initial: [],
  events: { noted: z.string() },
  fold: { noted: (notes, note) => [...notes, note] },
  commands: {
    note: { input: z.string(), output: z.string() },
    read: { input: z.null(), output: z.array(z.string()) },
  },
});

export const Mailer = agent("mailer", {
  forgettable: true,
  capabilities: { send: { input: z.string(), output: z.string(), durable: true } },
});

export const seen = (data: string) => ({ type: "seen", data }) as const;

/** Hosts {@link Patient}, or a variant of it. */
export function hostPatients(mesh: Mesh, contract = Patient) {
  return mesh.host(contract, {
    note: (note, context) => {
      if (note.endsWith("!")) throw new Error(`refused ${note}`);
      context.emit("noted", note);
      return `noted ${note}`;
    },
    read: (_, context) => context.state,
  });
}

/** The files below a broker's folder that hold these bytes. */
export async function filesWith(folder: string, bytes: string | Uint8Array): Promise<string[]> {
  const found: string[] = [];
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name);
    const content = await readFile(path).catch(() => undefined); // a folder, or gone meanwhile
    if (content?.includes(Buffer.from(bytes))) found.push(path);
  }
  return found;
}
