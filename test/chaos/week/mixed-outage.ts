import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import {
  agent,
  keptOf,
  nextAttempt,
  patienceOf,
  resolveRetry,
  toMeshError,
  topic,
  type NextAttempt,
} from "@plexus/core";
import { connect } from "@plexus/mesh";
import { seededRandom, startBroker } from "@plexus/testing";
import OpenAI from "openai";
import { z } from "zod";
import { drawAnswer, refuse } from "./strays.ts";

const Calls = topic("calls.{id}", { schema: z.object({ id: z.string() }), durable: true });
const Desk = agent("desk", {
  capabilities: { fetch: { on: Calls }, openai: { on: Calls }, bug: { on: Calls } },
});
const log = { debug() {}, info() {}, warn() {}, error() {}, child: () => log };
const PATIENCE_MS = 400_000; // the longest pause of a wait is five minutes

/**
 * Sends events through an outage that mixes its answers, with the default policy and no breaker.
 * Each event goes to three listeners: one uses `fetch`, one OpenAI's client, and one has a bug.
 */
export async function runMixedOutage(seed: number, events: number, outageMs: number) {
  const random = seededRandom(seed);
  let upAt = Infinity;
  await using server = createServer((_, response) => {
    if (Date.now() < upAt) return refuse(response, drawAnswer(random));
    response.writeHead(200, { "content-type": "application/json", connection: "close" }).end("{}");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const baseURL = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = new OpenAI({ baseURL, apiKey: "none" });
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, log });
  let handled = 0;
  await mesh.host(Desk, {
    async fetch() {
      const response = await fetch(baseURL);
      if (!response.ok) throw new Error("The shop has refused.", { cause: response });
      handled++;
    },
    async openai() {
      await client.chat.completions.create({ model: "m", messages: [] });
      handled++;
    },
    bug() {
      throw new TypeError("undefined is not a function");
    },
  });
  const began = Date.now();
  upAt = began + outageMs;
  for (let id = 0; id < events; id++) await mesh.publish(Calls, { id: String(id) });

  const dead = { fetch: 0, openai: 0, bug: 0 };
  const open = () => 3 * events - handled - dead.fetch - dead.openai - dead.bug;
  let bugMs = Infinity;
  while (open() > 0 && Date.now() < upAt + PATIENCE_MS) {
    await sleep(500);
    const letters = await mesh.tasks.deadLetters.list({ limit: 3 * events });
    for (const name of ["fetch", "openai", "bug"] as const)
      dead[name] = letters.filter(({ capability }) => capability === name).length;
    if (dead.bug === events) bugMs = Math.min(bugMs, Date.now() - began);
  }
  return { dead, open: open(), bugMs };
}

/** Counts the events that such an outage makes dead letters, on a manual clock. */
export function simulateMixedOutage(seed: number, events: number, outageMs: number): number {
  const random = seededRandom(seed);
  const patience = patienceOf("nobody", resolveRetry());
  const pace = { add: () => 0 }; // a hundred events are too few to be paced
  let dead = 0;
  for (let event = 0; event < events; event++) {
    let next: NextAttempt | undefined = { attempt: 1, delayMs: 0 };
    for (let now = 0; next && now < outageMs; now += next?.delayMs ?? 0) {
      const answer = drawAnswer(random);
      const cause = answer === "reset" ? { code: "ECONNRESET" } : { status: answer };
      const error = toMeshError(new Error("The shop has refused.", { cause }));
      const history = [keptOf(next)];
      next = nextAttempt(
        { error, accident: true, attempt: next.attempt, history, patience },
        { now, random, pace },
      );
    }
    if (next === undefined) dead++;
  }
  return dead;
}
