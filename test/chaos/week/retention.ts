import { setTimeout as sleep } from "node:timers/promises";
import { agent, isMeshError, topic, type Duration } from "@plexus/core";
import { connect, holdersOf, type Mesh } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";

const KEEP_MS = 2_000;
const PATIENCE_MS = 120_000;
const TEXT = "x".repeat(2_000);
/** The listener fails on each order whose number is a multiple of this. */
const FAILS_EVERY = 40;
const schema = z.object({ customer: z.string(), n: z.number(), text: z.string() });

type Order = z.infer<typeof schema>;
type Limits = { readonly keep: Duration; readonly maxBytes?: number };
/** Whether each bar holds, by the text of its miss. */
type Bars = Record<string, boolean>;

/** One release of a shop. Its orders go to a listener and to a named subscription. */
class Release {
  readonly #mesh: Mesh;
  readonly #ledger: Ledger;
  readonly orders;

  constructor(mesh: Mesh, ledger: Ledger, durable: Limits) {
    this.#mesh = mesh;
    this.#ledger = ledger;
    this.orders = topic("orders.{customer}", { schema, durable });
  }

  /** Starts both subscribers. They are away once the result is disposed. */
  async start(): Promise<AsyncDisposable> {
    const { booked, taxed } = this.#ledger;
    const add = { on: this.orders, durable: { retry: { attempts: 1 } } };
    const stack = new AsyncDisposableStack();
    const book = ({ n }: Order) => {
      if (n % FAILS_EVERY === 0) throw new Error(`Order ${n} has no account.`);
      booked.add(n);
    };
    stack.use(await this.#mesh.host(agent("books", { capabilities: { add } }), { add: book }));
    const tax = ({ n }: Order) => void taxed.add(n);
    stack.use(await this.#mesh.subscribe(this.orders, tax, { name: "tax" }));
    return stack;
  }

  /** Publishes an order. Returns false if the topic is full. */
  async order(): Promise<boolean> {
    const n = this.#ledger.confirmed + 1;
    try {
      await this.#mesh.publish(this.orders, { customer: `c${n % 7}`, n, text: TEXT });
    } catch (error) {
      if (isMeshError(error, "LIMIT_EXCEEDED")) return false;
      throw error;
    }
    this.#ledger.confirmed = n;
    return true;
  }

  async orderFor(ms: number): Promise<void> {
    for (const end = Date.now() + ms; Date.now() < end; await sleep(20)) await this.order();
  }

  async info() {
    return (await this.#mesh.topics.list())[0]!;
  }

  async holders(): Promise<string[]> {
    const holders = holdersOf(await this.info(), await this.#mesh.topics.lag(this.orders));
    return holders.map(({ reason }) => reason);
  }

  /** Whether the topic has deleted all orders. It may keep the notes of its subscriptions. */
  async isEmpty(): Promise<boolean> {
    return (await this.info()).events === 0;
  }
}

/** What the publisher was told, and what the subscribers have done. */
class Ledger {
  /** The orders from 1 to this number are confirmed. */
  confirmed = 0;
  readonly booked = new Set<number>();
  readonly taxed = new Set<number>();

  /** Counts the confirmed orders that a subscriber has neither handled nor as a dead letter. */
  async missing({ tasks }: Mesh): Promise<number> {
    const letters = await tasks.deadLetters.list({ limit: 10_000 });
    const dead = new Set(letters.map(({ message }) => Number(/Order (\d+)/.exec(message)?.[1])));
    const all = Array.from({ length: this.confirmed }, (_, at) => at + 1);
    return all.filter((n) => !this.taxed.has(n) || !(this.booked.has(n) || dead.has(n))).length;
  }
}

/** Each trouble deploys its releases with `deploy`, and lasts about `ms`. */
type Trouble = (deploy: (limits: Limits) => Promise<Release>, ms: number) => Promise<Bars>;

const TROUBLES: Record<string, Trouble> = {
  async "subscribers away for longer than keep"(deploy, ms) {
    const shop = await deploy({ keep: KEEP_MS });
    {
      await using _ = await shop.start();
      await shop.orderFor(KEEP_MS);
    }
    await shop.orderFor(ms);
    const holders = await shop.holders();
    await shop.start();
    return {
      "the holders were not named": holders.join() === "keep,keep",
      "handled events have stayed": await until(() => shop.isEmpty()),
    };
  },

  async "a full topic"(deploy, ms) {
    const shop = await deploy({ keep: "7d", maxBytes: 100 * TEXT.length });
    await (await shop.start())[Symbol.asyncDispose]();
    let taken = 0;
    while (taken < 200 && (await shop.order())) taken++;
    const holders = await shop.holders();
    await shop.start();
    await shop.orderFor(ms);
    return {
      "the topic has refused no publisher": taken < 100,
      "the holder was not named": holders.join() === "full",
      "handled events have made no room": await until(async () => {
        await shop.order();
        return (await shop.info()).lastSequence > 3 * taken;
      }),
    };
  },

  async "a shortened keep"(deploy, ms) {
    const old = await deploy({ keep: "7d" });
    await (await old.start())[Symbol.asyncDispose]();
    await old.orderFor(ms / 2);
    const shop = await deploy({ keep: KEEP_MS });
    await shop.orderFor(ms / 2);
    await shop.start();
    return { "handled events have stayed": await until(() => shop.isEmpty()) };
  },

  async "steady orders"(deploy, ms) {
    const shop = await deploy({ keep: KEEP_MS });
    await shop.start();
    const peakFor = async (periodMs: number) => {
      let peak = 0;
      for (const end = Date.now() + periodMs; Date.now() < end;) {
        await shop.orderFor(200);
        peak = Math.max(peak, (await shop.info()).bytes);
      }
      return peak;
    };
    // A topic that deletes nothing has twice the bytes at the end of the second period.
    const [first, second] = [await peakFor(ms), await peakFor(ms)];
    return { [`disk use has grown from ${first} to ${second} bytes`]: second < 1.5 * first };
  },
};

/** Runs each trouble of a topic's retention in a mesh of its own, for about `ms`. */
export async function runRetention(ms: number, log: (line: string) => void) {
  await using broker = await startBroker();
  const [lines, broken]: [string[], string[]] = [[], []];
  for (const [at, [name, trouble]] of Object.entries(TROUBLES).entries()) {
    await using meshes = new AsyncDisposableStack();
    const options = { servers: broker.url, mesh: `kept-${at}`, http: false, log: silent } as const;
    const join = async () => meshes.use(await connect(options));
    const ledger = new Ledger();
    const bars = await trouble(async (limits) => new Release(await join(), ledger, limits), ms);
    const auditor = await join();
    await until(async () => (await ledger.missing(auditor)) === 0);
    const missing = await ledger.missing(auditor);
    bars[`${missing} confirmed events are neither handled nor dead letters`] = missing === 0;
    const line = `topic    ${name}: ${ledger.confirmed} confirmed, ${ledger.booked.size} handled, ${missing} missing`;
    log(line);
    lines.push(line);
    for (const [miss, holds] of Object.entries(bars)) if (!holds) broken.push(`${name}: ${miss}`);
  }
  return { lines, broken };
}

async function until(holds: () => Promise<boolean>): Promise<boolean> {
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await sleep(50))
    if (await holds()) return true;
  return false;
}
