import type { Execution, Ledger } from "../tool-loops/ledger.ts";
import { SLOTS, nameOf, secondStep, type Labeled, type Ticket } from "./contracts.ts";

/** What the world outside the hosts has seen. */
export interface Evidence {
  readonly tickets: readonly Ticket[];
  /** The follow-ups, in the order in which they were stored. */
  readonly published: readonly Labeled[];
  readonly submitted: readonly Ticket[];
  readonly commanded: readonly Ticket[];
  readonly ledger: Ledger;
  /** When hosts were killed, by name. */
  readonly killedAt: ReadonlyMap<string, number>;
}

/** A result that a host has had for so long counts as recorded, also on a busy machine. */
const RECORDED_MS = 10_000;

/** Lists the tickets for which a promise was broken. */
export function audit({ tickets, published, submitted, commanded, ledger, killedAt }: Evidence) {
  const kinds = Object.entries({ published, submitted, commanded });
  const counts = Map.groupBy(
    kinds.flatMap(([kind, all]) => all.map((one) => `${kind} ${nameOf(one)}`)),
    (name) => name,
  );
  const due = { nothing: [], submit: ["submitted"], command: ["commanded"], send: ["commanded"] };
  const expected = tickets.flatMap((one) =>
    ["published", ...due[secondStep(one)]].map((kind) => `${kind} ${nameOf(one)}`),
  );
  const callsOf = (ticket: Ticket) => ledger.executions.get(nameOf(ticket)) ?? [];
  const overlapping = tickets.filter((one) => {
    const before = callsOf({ ...one, n: one.n - 1 }).at(-1);
    return before && callsOf(one).some(({ beganAt }) => beganAt < (before.end?.at ?? Infinity));
  });
  const labels = new Set(published.map(({ label }) => label));
  const repeated = tickets.flatMap((one) => callsOf(one).slice(0, -1));
  const byHost = Map.groupBy(repeated, ({ host }) => host);
  // A call whose answer was published had been recorded, and a host has no more calls in flight than slots.
  const wasInFlight = ({ host, end, receipt }: Execution): boolean =>
    (end?.at ?? Infinity) > (killedAt.get(host) ?? Infinity) - RECORDED_MS &&
    !labels.has(receipt) &&
    byHost.get(host)!.length <= SLOTS;
  return {
    paidAgain: repeated.length,
    broken: {
      lost: expected.filter((name) => !counts.has(name)),
      doubled: [...counts].flatMap(([name, all]) => (all.length > 1 ? [name] : [])),
      outOfOrder: [...overtaken(published), ...overtaken(commanded), ...overlapping].map(nameOf),
      paidWithoutDeath: repeated
        .filter((one) => !wasInFlight(one))
        .map(({ receipt, host }) => `${receipt} on ${host}`),
    },
  };
}

export function overtaken(tickets: readonly Ticket[]): Ticket[] {
  const byKey = Map.groupBy(tickets, ({ customer }) => customer);
  return [...byKey.values()].flatMap((own) => own.filter(({ n }, i) => i > 0 && n < own[i - 1]!.n));
}
