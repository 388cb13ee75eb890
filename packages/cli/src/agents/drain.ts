import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, isMeshError, isTransient, toMs, type Duration } from "@plexus/core";
import type { InstanceReport, Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import { findInstance } from "./find-instance.ts";
import { fired } from "../terminal/interrupt.ts";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, plural, print, printJson } from "../terminal/output.ts";

/** How long the command waits for a drain. By default, the drain itself waits up to 5 min for recorded effects. */
const DEFAULT_TIMEOUT = "6m";
const LOOK_EVERY_MS = 100;
const TELL_EVERY_MS = 5_000;
const ANSWER_MS = 1_000;

/** `plexus agents drain` */
export function drainCommand(): Command {
  return meshCommand("drain", "let an instance finish its work and leave the mesh")
    .argument("<instance>", "its id, or the beginning of it")
    .addHelpText(
      "after",
      "\nReturns when it has left and nothing of it runs any more, neither calls nor tasks. Its process continues; stop that as you started it.\nWaits for 6 minutes, or for --timeout. Ctrl-C ends the waiting, not the drain.",
    )
    .inspectAction(async (mesh, name: string, options: MeshOptions, signal: AbortSignal) => {
      const instance = await find(mesh, name);
      const startedMs = performance.now();
      const say = options.json ? () => undefined : note;
      await drain(mesh, instance, options.timeout ?? DEFAULT_TIMEOUT, signal, say);
      const ms = Math.round(performance.now() - startedMs);
      if (options.json) printJson({ drained: instance, ms });
      else print(`${instance} has left mesh ${mesh.mesh} (${ms} ms)`);
    });
}

/** Resolves a name to an instance id. The instance is in the registry, or has left the registry and is still draining. */
async function find(mesh: Mesh, name: string): Promise<string> {
  try {
    return findInstance(mesh, name).instance;
  } catch (error) {
    if (!isMeshError(error, "NO_AGENT")) throw error;
    const leaving = await mesh.agents.inspect(name).catch(() => undefined);
    if (leaving === undefined) throw error;
    return name;
  }
}

/** Tells an instance to drain, and waits until it is gone. An instance leaves the registry first, but responds until it has drained. */
async function drain(
  mesh: Mesh,
  instance: string,
  timeout: Duration,
  signal: AbortSignal,
  say: (line: string) => void,
): Promise<void> {
  const untilMs = performance.now() + toMs(timeout);
  let toldMs = -Infinity;
  await Promise.race([mesh.agents.drain(instance, { timeout }), fired(signal)]);
  for (;;) {
    signal.throwIfAborted();
    const listed = mesh.agents().some((one) => one.instance === instance);
    const report = await look(mesh, instance);
    if (!listed && report === "gone") return;
    const rest = typeof report === "object" ? unfinished(report) : undefined;
    const now = performance.now();
    if (now >= untilMs) {
      const what = listed ? "has not left" : `has not finished ${rest ?? "what it has"}`;
      const text = `${instance} was told to drain, but ${what} within ${toMs(timeout)} ms.`;
      throw new MeshError("TIMEOUT", text);
    }
    if (!listed && rest !== undefined && now - toldMs >= TELL_EVERY_MS) {
      toldMs = now;
      say(`${instance} takes nothing new and finishes ${rest}`);
    }
    await sleep(Math.min(LOOK_EVERY_MS, untilMs - now), undefined, { signal });
  }
}

/** Inspects an instance. Returns undefined if the instance does not respond in time, or the connection is briefly down. */
async function look(mesh: Mesh, instance: string): Promise<InstanceReport | "gone" | undefined> {
  try {
    return await mesh.agents.inspect(instance, { timeout: ANSWER_MS });
  } catch (error) {
    if (isMeshError(error, "NO_AGENT")) return "gone";
    if (isTransient(error)) return undefined;
    throw error;
  }
}

/** Describes the calls and tasks that an instance is still working on. */
function unfinished({ running, queued, tasks }: InstanceReport): string | undefined {
  const parts = [
    [running + queued, "call"],
    [tasks?.running ?? 0, "task"],
  ] as const;
  const words = parts.filter(([count]) => count > 0).map(([count, what]) => plural(count, what));
  return words.length === 0 ? undefined : words.join(" and ");
}
