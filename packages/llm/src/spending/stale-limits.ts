import { BoundedSet } from "@plexus/core";
import { usd, type Amount } from "../base/amount.ts";
import type { Fleet } from "../base/fleet.ts";

const REMEMBERED = 256;

/** Warns of total budgets that do not follow the code, because somebody has set their limit. */
export class StaleLimits {
  readonly #log: Fleet["log"];
  readonly #warned = new BoundedSet<string>(REMEMBERED);

  constructor(log: Fleet["log"]) {
    this.#log = log;
  }

  check(budget: string, stated: Amount, stored: Amount): void {
    const [kept, wanted] = [inWords(stored), inWords(stated)];
    // One change of the code concerns the budgets of all users, so warn only of the first of a kind.
    const change = `${budget.split(":")[0]} ${kept} ${wanted}`;
    if (kept === wanted || this.#warned.has(change)) return;
    this.#warned.add(change);
    const text = `budget ${budget} keeps its stored limit of ${kept}, although the code names ${wanted}. Change the stored limit with plexus llm budget set`;
    this.#log?.warn({ budget }, text);
  }
}

function inWords({ nanoUsd, tokens }: Amount): string {
  const units = [nanoUsd < Infinity && `$${usd(nanoUsd)}`, tokens < Infinity && `${tokens} tokens`];
  return units.filter(Boolean).join(" and ") || "any amount";
}
