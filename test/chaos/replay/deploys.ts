import { toMeshError } from "@plexus/core";
import { z } from "zod";
import { deploying, sleep } from "./deploying.ts";
import { POOLS } from "./pools.ts";
import { draws } from "./programs.ts";
import type { Rewriting } from "./rewriting.ts";

const ITEMS = ["a", "b", "c", "d", "e"];
const STEPS = ["check", "ask", "charge", "ship"];

/**
 * Runs a node in two versions that have nothing in common but their keys. Each draws its pool, its concurrency, its items and their order,
 * and its steps. The first may fail or crash at any effect. Returns what went wrong, and the error that has ended the run.
 */
export async function runDeploy(seed: number, rewriting: Rewriting) {
  const draw = draws(seed);
  const some = (all: string[], least: number): string[] => {
    const left = [...all];
    const length = least + draw(all.length - least + 1);
    return Array.from({ length }, () => left.splice(draw(left.length), 1)[0]!);
  };
  const pools = Object.values(POOLS);
  const version = () => ({
    pool: pools[draw(pools.length)]!,
    size: 1 + draw(4),
    items: some(ITEMS, 2),
    steps: some(STEPS, 2),
  });
  const versions = [version(), version()];
  const fault = { at: draw(8), crashes: draw(2) === 0 };
  const wrong: string[] = [];
  const check = (own: string, got = own) => got === own || wrong.push(`${own} got ${got}`);
  /** The work of each idempotency key, and the key of each work. */
  const pairs = new Map<string, string>();
  const received = new Set<string>();
  let begun = 0;

  const error = await deploying((context, isNew, crash) => {
    rewriting.begin(context);
    const { pool, size, items, steps } = versions[Number(isNew)]!;
    const run = async (work: string, key: string): Promise<string> => {
      if (received.has(work)) wrong.push(`${work} ran twice`);
      check(work, pairs.get(key));
      check(key, pairs.get(work));
      pairs.set(key, work).set(work, key);
      const isFaulty = begun++ === fault.at && !isNew;
      await sleep(draw(10));
      if (isFaulty && fault.crashes) crash();
      else if (isFaulty) throw new Error("The bank is offline.");
      return work;
    };
    return pool(items, size, async (item) => {
      for (const step of steps) {
        const work = `${step} ${item}`;
        if (draw(2) === 0) await sleep(draw(10));
        if (step === "ask") context.interrupt("Go on?", z.boolean(), { key: ["ask", item] });
        else check(work, await rewriting.effect(context, step, item, (key) => run(work, key)));
        received.add(work);
      }
    });
  }).then(
    () => undefined,
    (thrown: unknown) => toMeshError(thrown).message,
  );
  return { wrong, error };
}
