import { isDeepStrictEqual } from "node:util";
import type { Clerk } from "./clerk.ts";
import type { Shop } from "./shop.ts";
import { isApproved, type Staff } from "./staff.ts";

interface Evidence {
  readonly events: number;
  readonly customers: number;
  /** The orders that were open when a host was killed. Only their calls may be repeated. */
  readonly interrupted: ReadonlySet<string>;
  readonly replies: readonly string[];
  readonly shop: Shop;
  readonly clerk: Clerk;
  readonly staff: Staff;
}

/** Judges each order by what the shop, the model, the staff and the customer have received. */
export function audit({ events, customers, interrupted, replies, shop, clerk, staff }: Evidence) {
  const orders = Array.from({ length: events }, (_, at) => String(at));
  const broken = orders.flatMap((order, at) => {
    const requests = shop.refunds.get(order) ?? [];
    const steps = clerk.answered.filter((one) => one.startsWith(`${order} `));
    const found = {
      refunds: new Set(requests).size,
      questions: [...staff.asked.values()].filter((one) => one === order).length,
      replies: replies
        .filter((one) => one.startsWith(`${order}:`))
        .map((one) => /refunded|person has refused/.exec(one)?.[0] ?? one),
      remembered: clerk.remembered.get(order),
      repeats: interrupted.has(order) ? 0 : repeatsIn(steps) + repeatsIn(requests),
    };
    const due = {
      refunds: isApproved(order) ? 1 : 0,
      questions: 1,
      replies: [isApproved(order) ? "refunded" : "person has refused"],
      remembered: orders.filter((_, other) => other <= at && (at - other) % customers === 0),
      repeats: 0,
    };
    return isDeepStrictEqual(found, due) ? [] : `order ${order}: ${JSON.stringify(found)}`;
  });
  const requests = [...shop.refunds.values()].flat();
  return {
    approved: orders.filter(isApproved).length,
    refunds: new Set(requests).size,
    repeatedRequests: repeatsIn(requests),
    modelCalls: clerk.answered.length,
    repeatedModelCalls: repeatsIn(clerk.answered),
    refused: { ...shop.refused, model: clerk.refused },
    broken,
  };
}

function repeatsIn(all: readonly unknown[]): number {
  return all.length - new Set(all).size;
}
