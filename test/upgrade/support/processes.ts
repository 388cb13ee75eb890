import { join } from "node:path";
import { spawnNode, type NodeProcess } from "@plexus/testing";
import { onTestFinished } from "vitest";

/** A mesh on a broker. */
export interface Place {
  readonly broker: { readonly url: string };
  readonly name: string;
}

export const PROGRAMS = join(import.meta.dirname, "..", "programs");

/** Starts one of the programs on today's code. */
export function start(place: Place, program: string, ...args: string[]): NodeProcess {
  const env = { PLEXUS_SERVERS: place.broker.url, PLEXUS_MESH: place.name };
  return spawnNode(join(PROGRAMS, `${program}.ts`), { args, env });
}

/** Starts a program that ends with the test, and waits until it prints "ready". */
export async function startHost(...given: Parameters<typeof start>): Promise<NodeProcess> {
  const host = start(...given);
  onTestFinished(async () => host[Symbol.asyncDispose]());
  await host.waitForLine("ready", 120_000);
  return host;
}

/** Runs a program to its end. Returns what stands behind `word` in the line that it prints last. */
export async function outcome(program: NodeProcess, word: string): Promise<string> {
  const line = await program.waitForLine(new RegExp(`^${word} `), 110_000);
  const { code } = await program.exited;
  if (code !== 0) throw new Error(`It ended with ${code}: ${program.stderr()}`);
  return line.slice(word.length + 1);
}
