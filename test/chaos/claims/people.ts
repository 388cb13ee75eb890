import { setTimeout as sleep } from "node:timers/promises";
import { isMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { StubBehaviour, StubRequest } from "@plexus/testing";
import type { Pool } from "pg";
import { FILE, WITHDRAW } from "./program.ts";

/** The stories of the synthetic claims, which take turns. */
const STORIES = [
  "plain",
  "a review objects",
  "a review objects, and the person refuses",
  "a review is late",
  "withdrawn at once",
  "withdrawn in the inbox",
  "withdrawn as it is approved",
  "its account is closed",
  "its outbox row stays",
] as const;

export interface Claim {
  readonly id: string;
  readonly cents: number;
  readonly story: (typeof STORIES)[number];
}

export function makeClaims(count: number): Claim[] {
  return Array.from({ length: count }, (_, at) => ({
    id: `Zoë ${at}.b`,
    cents: 1_000 + at,
    story: STORIES[at % STORIES.length]!,
  }));
}

/** The stand-in model's opinion. */
export function review({ messages }: StubRequest, timeoutMs: number): StubBehaviour {
  const prompt = messages.at(-1)!.text;
  const isFraud = prompt.includes("for fraud");
  const ok = !(isFraud && /objects|in the inbox|as it is approved/.test(prompt));
  const latencyMs = isFraud && prompt.includes("is late") ? timeoutMs + 3_000 : 50;
  return { kind: "reply", json: { ok }, latencyMs };
}

/** The customers and the staff. They use only the guide's statements and the inbox. */
export class People {
  /** For each withdrawal, whether the database has accepted it. */
  readonly withdrawals = new Map<string, boolean>();
  /** The claims about which a person was asked, by the id of the question. */
  readonly asked = new Map<string, string>();
  readonly #pool: Pool;
  readonly #random: () => number;

  constructor(pool: Pool, random: () => number) {
    this.#pool = pool;
    this.#random = random;
  }

  /** Files a claim after a try that is rolled back, so the outbox's ids have gaps and no order. */
  async file({ id, cents, story }: Claim): Promise<void> {
    const client = await this.#pool.connect();
    try {
      for (const end of ["rollback", "commit"]) {
        await client.query("begin");
        await client.query(FILE, [id, cents, story]);
        if (end === "commit") await sleep(this.#random() * 600);
        await client.query(end);
      }
    } finally {
      client.release();
    }
    if (story === "withdrawn at once") await this.#withdraw(id);
  }

  /** Acts once on each new question. */
  async readInbox({ questions }: Mesh, claims: readonly Claim[]): Promise<void> {
    const act = async ({ id, value }: { id: string; value?: unknown }) => {
      const claim = claims.find((one) => String(value).includes(`claim ${one.id}?`))!;
      this.asked.set(id, claim.id);
      if (claim.story === "withdrawn in the inbox") return this.#withdraw(claim.id);
      await questions.answer(id, !claim.story.endsWith("refuses")).catch((error: unknown) => {
        if (!this.withdrawals.get(claim.id) || !isMeshError(error)) throw error;
      });
      if (claim.story !== "withdrawn as it is approved") return;
      await sleep(this.#random() ** 3 * 500);
      await this.#withdraw(claim.id);
    };
    const open = (await questions.list({ state: "open" })).questions;
    await Promise.all(open.filter(({ id }) => !this.asked.has(id)).map(act));
  }

  async #withdraw(id: string): Promise<void> {
    this.withdrawals.set(id, (await this.#pool.query(WITHDRAW, [id])).rowCount === 1);
  }
}
