// A handler that makes every kind of send, before, inside and after the step that is cut short.
import { agent, entity, journal, state, topic } from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { z } from "zod";

export const SENDS = [
  "call",
  "command",
  "update",
  "task",
  "event",
  "plain-event",
  "append",
] as const;
/** `recorded` is in an effect that has ended, `open` in the one that is cut short, and `late` follows that. */
export const PLACES = ["outside", "recorded", "open", "late"] as const;
export const WORKS = ["task", "listener", "subscription", "command"] as const;
export type Place = (typeof PLACES)[number];
export type Work = (typeof WORKS)[number];

const job = { input: z.null(), output: z.void() };
const counting = {
  partitions: 1,
  state: z.number(),
  initial: 0,
  events: { added: z.null() },
  fold: { added: (sum: number) => sum + 1 },
} as const;

/** Each place has targets of its own, so that a count tells which send it is about. */
export function targetsOf(place: Place | "safe") {
  const idempotent = place === "safe";
  return {
    call: agent(`${place}-call`, { capabilities: { act: { ...job, idempotent } } }),
    command: entity(`${place}-command`, { ...counting, commands: { act: job, look: job } }),
    update: state(`${place}-update`, { schema: z.number() }),
    task: agent(`${place}-task`, { capabilities: { act: { ...job, durable: true } } }),
    event: topic(`${place}-event`, { schema: z.null(), durable: true }),
    "plain-event": topic(`${place}-plain-event`, { schema: z.null() }),
    append: journal(`${place}-append`, { events: { added: z.null() } }),
  };
}

async function sendAll(mesh: Mesh, place: Place): Promise<void> {
  const to = targetsOf(place);
  await Promise.all([
    mesh.get(to.call).act(null),
    mesh.get(to.command, "key").act(null),
    mesh.state(to.update).update("key", (sum = 0) => sum + 1),
    mesh.submit(to.task, "act", null),
    mesh.publish(to.event, null),
    mesh.publish(to["plain-event"], null),
    mesh.journal(to.append).append("key", { type: "added", data: null }),
  ]);
}

async function sendSafely(mesh: Mesh, id: string): Promise<void> {
  const to = targetsOf("safe");
  await mesh.get(to.call).act(null);
  await mesh.get(to.command, "key").look(null);
  await mesh.get(to.command, "key").act(null, { id });
  await mesh.state(to.update).set("key", 1);
  await mesh.submit(to.task, "act", null, { key: id });
  await mesh.publish(to.event, null, { id });
  await mesh.journal(to.append).append("key", { type: "added", data: null }, { id });
}

export const ACK_WAIT_MS = 1_000;
const retry = { first: "10ms", max: "50ms" } as const;
const durable = { retry, ackWait: ACK_WAIT_MS };
export const Orders = topic("orders", { schema: z.null(), durable: true });
export const Till = agent("shop", { capabilities: { pay: { ...job, durable } } });
export const Cart = entity("shop", { ...counting, commands: { pay: { ...job, retry } } });
const on = { topic: Orders, from: "all" } as const;
const Shop = agent("shop", { capabilities: { pay: { on, durable } } });

export interface Hooks {
  /** Runs in the open effect, after its sends. */
  strike(signal: AbortSignal): unknown;
  /** Runs between the open effect and the late sends. */
  between(signal: AbortSignal): unknown;
  done(): void;
  /** Runs when the handler has ended in any way. */
  ended?(): void;
}

/** Hosts the handler as one kind of work. */
export function hostShop(mesh: Mesh, work: Work, hooks: Hooks): Promise<AsyncDisposable> {
  async function run(_: null, context: Pick<TaskContext, "id" | "effect" | "signal">) {
    await sendSafely(mesh, context.id);
    await sendAll(mesh, "outside");
    await context.effect(["recorded"], () => sendAll(mesh, "recorded"));
    await context.effect(["open"], async () => {
      await sendAll(mesh, "open");
      await hooks.strike(context.signal);
    });
    await hooks.between(context.signal);
    await sendAll(mesh, "late");
    hooks.done();
  }
  const options = { drainTimeout: 1 };
  const pay: typeof run = (...given) => run(...given).finally(() => hooks.ended?.());
  if (work === "task") return mesh.host(Till, { pay }, options);
  if (work === "listener") return mesh.host(Shop, { pay }, options);
  if (work === "command") return mesh.host(Cart, { pay }, options);
  return mesh.subscribe(Orders, pay, { name: "shop", from: "all", ...durable, ...options });
}
