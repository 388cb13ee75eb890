import { randomUUID } from "node:crypto";
import {
  budgetBucket,
  declareBudget,
  type Bucket,
  type BudgetScope,
  type NamedBudget,
} from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { Caller } from "../facade/caller.ts";

/** The length of the ISO 8601 date prefix that names each period. */
const PERIODS = { day: 10, month: 7 };

/** Determines the budgets to which a caller's model requests are charged. */
export class Accounts {
  readonly #bucket: Bucket;
  /** For each caller, the name of the budget whose limit has already been declared to the broker. */
  readonly #declared = new WeakMap<Caller, string>();

  constructor(mesh: Mesh) {
    this.#bucket = budgetBucket(mesh);
  }

  async budgetScopeOf(caller: Caller): Promise<BudgetScope> {
    const { tenant, budget: ofRequest } = caller.identity;
    const budget = await this.#own(caller);
    if ((ofRequest?.usd ?? ofRequest?.tokens) !== undefined)
      budget.push({ ...ofRequest, name: `request:${randomUUID()}` });
    // There can be any number of people, so their usage is summed by kind of credential.
    const agent = caller.actor.replace(/^(token|jwt|did):.*/, "$1:*");
    return { agent, budget, ...(tenant !== undefined && { tenant }) };
  }

  async #own(caller: Caller): Promise<NamedBudget[]> {
    if (caller.identity.modelBudget === undefined) return [];
    const { per, ...limit } = caller.identity.modelBudget;
    const period = per ? `@${new Date().toISOString().slice(0, PERIODS[per])}` : "";
    const name = `caller:${caller.actor.replaceAll("~", "%7E")}${period}`;
    if (this.#declared.get(caller) !== name) {
      await declareBudget(this.#bucket, { ...limit, name });
      this.#declared.set(caller, name);
    }
    return [{ ...limit, name }];
  }
}
