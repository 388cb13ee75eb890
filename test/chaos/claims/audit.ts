import type { Transfer } from "./bank.ts";
import type { Claim, People } from "./people.ts";

/** An event as the broker has stored it. */
export interface Stored {
  readonly claim: string;
  readonly kind?: string | undefined;
  readonly aspect?: string | undefined;
  readonly storedAt: number;
}

export interface Row {
  readonly id: string;
  readonly status: string;
  readonly opinions: Record<string, boolean>;
  readonly last_failure: string | null;
}

interface Evidence {
  readonly claims: readonly Claim[];
  readonly rows: readonly Row[];
  readonly transfers: readonly Transfer[];
  readonly people: Pick<People, "withdrawals" | "asked">;
  readonly events: Readonly<Record<"filed" | "reviews" | "facts", readonly Stored[]>>;
  readonly timeoutMs: number;
  /** When the decider was away, in ms since the epoch. */
  readonly away: { readonly from: number; readonly to: number };
}

/** Judges each claim at the database and the bank. */
export function audit({ claims, rows, transfers, people, events, timeoutMs, away }: Evidence) {
  const broken: string[] = [];
  const opinions = { punctual: 0, late: 0, outwaited: 0 };
  for (const { id, cents, story } of claims) {
    const own = (list: readonly Stored[]) => list.filter(({ claim }) => claim === id);
    const row = rows.find((one) => one.id === id);
    const requests = transfers.filter(({ claim }) => claim === id);
    const isWithdrawn = people.withdrawals.get(id) === true;
    const decided = story.endsWith("refuses") ? "refused" : "paid";
    const status = isWithdrawn ? "withdrawn" : decided;
    const facts = own(events.facts);
    // The timeout is stored after it is due, so this counts more opinions as punctual than it must.
    const timeoutAt = facts.find(({ kind }) => kind === "timeout")?.storedAt ?? Infinity;
    const given = isWithdrawn ? [] : facts.filter(({ kind }) => kind === "opinion");
    const punctual = given.filter(({ storedAt }) => storedAt < timeoutAt);
    const questions = [...people.asked.values()].filter((claim) => claim === id).length;
    const isClear = Object.values(row?.opinions ?? {}).filter(Boolean).length === 3;
    const rules = {
      [`is ${row?.status}`]: row?.status === status,
      "was not paid exactly once, or was paid although withdrawn or refused":
        new Set(requests.map(({ key }) => key)).size === (status === "paid" ? 1 : 0),
      "was paid another amount": requests.every((one) => one.cents === cents),
      "has a punctual opinion that was not heard": punctual.every(
        ({ aspect }) => row?.opinions[aspect!] !== undefined,
      ),
      "has timed out early": timeoutAt >= (own(events.filed)[0]?.storedAt ?? NaN) + timeoutMs,
      "was not filed once": own(events.filed).length === 1,
      "was not reviewed once": isWithdrawn || own(events.reviews).length === 3,
      [`was put to a person ${questions} times`]: isWithdrawn || questions === (isClear ? 0 : 1),
      [`has the failure ${row?.last_failure}`]:
        story === "its account is closed"
          ? /account closed/.test(row?.last_failure ?? "")
          : row?.last_failure === null,
    };
    for (const [miss, holds] of Object.entries(rules))
      if (!holds) broken.push(`${id} (${story}) ${miss}`);
    opinions.punctual += punctual.length;
    opinions.late += given.length - punctual.length;
    if (timeoutAt < away.to)
      opinions.outwaited += punctual.filter(({ storedAt }) => storedAt > away.from).length;
  }
  const races = claims.filter(({ story }) => story === "withdrawn as it is approved");
  const paid = new Set(transfers.map(({ claim }) => claim)).size;
  return {
    broken,
    paid,
    withdrawn: rows.filter(({ status }) => status === "withdrawn").length,
    refused: rows.filter(({ status }) => status === "refused").length,
    opinions,
    races: races.length,
    racesWithdrawn: races.filter(({ id }) => people.withdrawals.get(id)).length,
    repeatedTransfers: transfers.length - paid,
  };
}
