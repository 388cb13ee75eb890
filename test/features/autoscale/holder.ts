// A replica whose calls last until a file exists, so that a test decides how long it drains.
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

const Holder = agent("holder", { capabilities: { hold: { input: z.string(), output: z.void() } } });

async function hold(file: string): Promise<void> {
  console.log("holds");
  while (!existsSync(file)) await sleep(20);
}

await using mesh = await connect({ http: false });
await using _ = await mesh.host(Holder, { hold }, { drainTimeout: "2m" });
await shutdownSignal();
