import { Invocation, Replica } from "@plexus/core/pbft";
import type { Effects, Fact, Group, Message, Notary, Reply } from "@plexus/core/pbft";
import { seededRandom } from "@plexus/testing";
import { Violation } from "../violation.ts";
import { History, idealNotaries, textOf } from "./ideal.ts";
import { Lies } from "./lies.ts";
import type { Mistake } from "./mistakes.ts";
import { Referee } from "./referee.ts";

/** Replicas, faults, and how many of these may lie. */
const FOUR = [4, 1, 1] as const;
const SHAPES = [
  FOUR,
  FOUR,
  FOUR,
  FOUR,
  FOUR,
  FOUR,
  [5, 1, 1],
  [6, 1, 1],
  [7, 2, 2],
  [3, 1, 0],
  [4, 1, 0],
  [5, 2, 0],
] as const;
const PHASES = ["proposal", "prepare", "commit", "commit", "checkpoint", "new-view", "part"];
const HEALING_TICKS = 3_000;

export interface Sabotage {
  readonly mistake?: Mistake;
  readonly oneLiarTooMany?: boolean;
}

/** A process. Twins are two of them with one name and key. */
interface Node {
  readonly notary: Notary;
  readonly fault: "twin" | "liar" | "amnesia" | "crash" | undefined;
  replica?: Replica | undefined;
  history: History;
  disk: Fact[];
  /** How many of the last facts a crash takes with it. */
  unflushed: number;
  side: number;
  /** The type of message that does not reach it in this round. */
  deafTo?: string | undefined;
}

interface Session {
  readonly notary: Notary;
  readonly session: string;
  open?: Invocation | undefined;
  side: number;
}

/** Rounds of partitions, losses, lies and restarts, all drawn from a seed. Then the network heals, and the liars stay. */
export class Schedule {
  /** How often each thing has happened. */
  readonly counts: Record<string, number> = {};
  readonly #random: () => number;
  readonly #group: Group;
  readonly #sabotage: Sabotage | undefined;
  readonly #referee = new Referee();
  readonly #lies: Lies;
  readonly #nodes: Node[] = [];
  readonly #sessions: Session[];
  readonly #flying: [Node, Message][] = [];
  readonly #replies: Reply[] = [];
  readonly #recorded: Message[] = [];
  #loss = 0;
  #now = 0;
  #requests = 0;

  constructor(seed: number, sabotage?: Sabotage) {
    this.#random = seededRandom(seed);
    this.#lies = new Lies(this.#random);
    this.#sabotage = sabotage;
    const [size, faults, liars] = this.#pick(SHAPES);
    const replicas = Array.from({ length: size }, (_, index) => `r${index}`);
    this.#group = {
      replicas,
      liars,
      checkpointEvery: this.#pick([2, 3, 8]),
      pipeline: this.#pick([1, 3]),
      sessions: 2,
      partBytes: 100,
    };
    const notaryOf = idealNotaries();
    const faulty = new Set<string>();
    const count = sabotage?.oneLiarTooMany && liars > 0 ? faults + 1 : faults;
    while (faulty.size < count) faulty.add(this.#chance(0.4) ? "r0" : this.#pick(replicas));
    for (const name of replicas) {
      const kind = liars === 0 ? "crash" : this.#pick(["twin", "twin", "liar", "amnesia"] as const);
      const fault = faulty.has(name) ? kind : undefined;
      const notary = sabotage?.mistake?.notary?.(notaryOf(name)) ?? notaryOf(name);
      for (let copies = fault === "twin" ? 2 : 1; copies > 0; copies--)
        this.#nodes.push({
          notary,
          fault,
          history: new History(),
          disk: [],
          unflushed: 0,
          side: 0,
        });
    }
    this.#sessions = ["ann", "ann", "bob"].map((name, index) => ({
      notary: notaryOf(name),
      session: `s${index}`,
      side: 0,
    }));
  }

  /** Returns the agreed history. Throws a {@link Violation}. */
  run(): string {
    for (const node of this.#nodes) this.#start(node);
    for (let rounds = this.#pick([3, 5, 8]); rounds > 0; rounds--) this.#round();
    this.#heal();
    return this.#referee.history;
  }

  #round(): void {
    const apart = this.#pick([0, 0.25, 0.5]);
    const phase = this.#chance(0.5) ? this.#pick(PHASES) : undefined;
    this.#loss = this.#pick([0, 0, 0.1, 0.3]);
    for (const [index, node] of this.#nodes.entries()) {
      const before = this.#nodes[index - 1];
      node.side =
        apart && before?.notary === node.notary ? 1 - before.side : Number(this.#chance(apart));
      node.deafTo = this.#chance(0.7) ? phase : undefined;
      if (this.#chance(0.2)) this.#restart(node);
    }
    for (const session of this.#sessions) session.side = this.#pick(this.#nodes).side;
    for (let ticks = this.#pick([1, 1, 3, 7]); ticks > 0; ticks--) {
      for (const session of this.#sessions)
        if (this.#requests < 12 && this.#chance(0.5)) this.#request(session);
      this.#tick(true);
    }
  }

  #heal(): void {
    this.#loss = 0;
    for (const node of this.#nodes) {
      node.side = 0;
      node.deafTo = undefined;
      if (node.fault && this.#chance(0.5)) node.replica = undefined; // the others must do without it
    }
    for (const session of this.#sessions) {
      session.side = 0;
      this.#request(session);
    }
    const behind = (node: Node) =>
      node.replica && follows(node) && node.history.text !== this.#referee.history;
    for (
      let ticks = 0;
      this.#sessions.some(({ open }) => open) || this.#nodes.some(behind);
      ticks++
    ) {
      if (ticks === HEALING_TICKS) throw new Violation("no progress after the network has healed");
      this.#tick(false);
    }
    if (this.#referee.history.length !== this.#requests) throw new Violation("a request is lost");
  }

  #request(client: Session): void {
    if (client.open) return;
    const timestamp = ++this.#requests;
    client.open = new Invocation(this.#group, client.notary, {
      session: client.session,
      timestamp,
      operation: Uint8Array.of(64 + timestamp),
    });
  }

  #tick(stormy: boolean): void {
    const flying = this.#flying;
    this.#now++;
    for (const client of this.#sessions) if (client.open) this.#send(client, client.open.request);
    for (const { replica } of this.#nodes)
      if (!stormy || this.#chance(0.9)) replica?.tick(this.#now);
    // In any order; in a storm, some stay for a later tick or round.
    while (flying.length > 0 && !this.#chance(stormy ? 0.01 : 0)) {
      const at = Math.floor(this.#random() * flying.length);
      const [node, message] = flying[at]!;
      flying[at] = flying.at(-1)!;
      flying.pop();
      node.replica?.receive(message);
      if (stormy && this.#chance(0.005)) this.#restart(node);
      if (this.#chance(0.03)) {
        this.#count("replayed");
        flying.push([this.#pick(this.#nodes), this.#pick(this.#recorded)]);
      }
    }
    for (const reply of this.#replies.splice(0)) {
      const client = this.#sessions.find(({ open }) => open?.settledBy(reply));
      if (!client) continue;
      this.#referee.believed(
        textOf(client.open!.request.operation),
        reply.result ? textOf(reply.result) : "",
      );
      client.open = undefined;
    }
    if (
      this.#nodes.some(
        ({ replica }) => replica && replica.log.slots.size > 2 * this.#group.checkpointEvery,
      )
    )
      throw new Violation("a log has outgrown its watermarks");
  }

  #send(from: Node | Session, message: Message, to?: string): void {
    this.#recorded.push(message);
    for (const node of this.#nodes) {
      if (node === from || (to !== undefined && to !== node.notary.name)) continue;
      if (node.side !== from.side || node.deafTo === message.type || this.#chance(this.#loss))
        continue;
      this.#flying.push([node, "fault" in from ? this.#told(from, message) : message]);
    }
  }

  #told<M extends Message | Reply>({ fault, notary }: Node, message: M): M {
    if (fault !== "liar" || this.#chance(0.6)) return message;
    this.#count("mutated");
    return this.#lies.about(message, notary);
  }

  #restart(node: Node): void {
    const wiped = !keepsItsWord(node) && this.#chance(0.6);
    this.#count(wiped ? "restarted without disk" : "restarted with disk");
    node.disk.length = wiped ? 0 : node.disk.length - node.unflushed;
    node.unflushed = 0;
    this.#start(node);
  }

  #start(node: Node): void {
    const { notary } = node;
    const mistake = this.#sabotage?.mistake;
    const effects: Effects = {
      store(fact) {
        if (fact.type === "view") node.disk = node.disk.filter(({ type }) => type !== "view");
        if (fact.type === "stable")
          node.disk = node.disk.filter((old) => old.type === "view" || old.seq > fact.seq);
        node.disk.push(fact);
        node.unflushed = fact.type === "committed" ? node.unflushed + 1 : 0;
        if (node.replica) mistake?.stored?.(fact, node.replica);
      },
      send: (message, to) => {
        node.unflushed = 0;
        // Sabotage has to show in what is executed: a double vote would give it away too early.
        if (keepsItsWord(node) && !this.#sabotage) this.#referee.sent(message);
        this.#send(node, message, to);
      },
      reply: (reply) => {
        if (!this.#chance(this.#loss)) this.#replies.push(this.#told(node, reply));
      },
      notice: (notice) => {
        if (!follows(node)) return;
        this.#count(notice.type);
        if (notice.type === "executed")
          this.#referee.executed(notary.name, notice.seq, notice.digest);
        this.#referee.reached(notary.name, node.history.text);
        if (notice.type === "diverged") throw new Violation(`${notary.name} doubts its state`);
      },
    };
    node.history = new History();
    node.replica = new Replica(
      this.#group,
      notary,
      node.history,
      effects,
      mistake?.recalled?.(node.disk) ?? node.disk,
    );
  }

  #count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }

  #chance(probability: number): boolean {
    return probability > 0 && this.#random() < probability;
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.#random() * items.length)]!;
  }
}

function keepsItsWord({ fault }: Node): boolean {
  return fault === undefined || fault === "crash";
}

/** A replica that loses its disk counts among the f, and must still execute what the others do. */
function follows(node: Node): boolean {
  return keepsItsWord(node) || node.fault === "amnesia";
}
