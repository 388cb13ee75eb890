import { EffectLocal } from "@plexus/core";
import type { Effects } from "@plexus/llm";

const uses = new EffectLocal<number>();

/** Counts the uses of a name within the enclosing effect, from 0. */
export function nextUse(context: Effects, name: string): number {
  const counts = uses.of(context);
  const use = counts.get(name) ?? 0;
  counts.set(name, use + 1);
  return use;
}

/**
 * Runs an effect whose name an adapter may repeat: the nth call gets the nth record. That is exact
 * only because the adapters record failures too, and give one name only to calls that follow each
 * other or are interchangeable.
 */
export function numberedEffect<T>(
  context: Effects,
  name: string,
  run: (key: string) => T | Promise<T>,
): Promise<T> {
  return context.effect(name, run, { use: nextUse(context, name) });
}
