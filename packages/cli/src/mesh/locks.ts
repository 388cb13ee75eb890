import type { LockInfo, LockWaiter, Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { elapsed, oneLine, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = ["LOCK", "WHO", "STATE", "FOR", "TOKEN", "INTENT"];

/** `plexus locks` */
export function locksCommand(): Command {
  return meshCommand("locks", "show who holds and who waits for locks, since when and what for")
    .addHelpText(
      "after",
      "\nThose who wait are shown in the order in which they get the lock. TOKEN is the holder's fencing token.",
    )
    .inspectAction(show);
}

async function show(mesh: Mesh, { json }: MeshOptions): Promise<void> {
  const locks = await mesh.locks();
  if (json) {
    printJson(locks);
    return;
  }
  if (locks.length === 0) {
    print(`No locks in mesh ${mesh.mesh}.`);
    return;
  }
  printTable(HEADER, locks.flatMap(rows), { cut: ["INTENT"], spare: ["TOKEN"] });
}

function rows({ name, holder, waiters }: LockInfo): string[][] {
  const held = holder ? row(holder, paint("green", "holds"), String(holder.token)) : FREE;
  const waiting = waiters.map((waiter) => ["", ...row(waiter, paint("yellow", "waits"), "-")]);
  return [[paint("bold", oneLine(name)), ...held], ...waiting];
}

const FREE = ["-", "free", "-", "-", ""];

function row({ client, since, intent }: LockWaiter, state: string, token: string): string[] {
  return [oneLine(client), state, elapsed(since), token, oneLine(intent)];
}
