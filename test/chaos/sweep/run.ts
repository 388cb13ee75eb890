// One run of a scenario, in a mesh of its own: its processes, its commands and its one fault.
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { JetStreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "@nats-io/transport-node";
import { isMeshError } from "@plexus/core";
import { connect, type Logger, type Mesh } from "@plexus/mesh";
import { Ledger } from "./ledger.ts";
import { startWire, withoutIds, type Direction, type Fate, type Wire } from "./wire.ts";

/** How long a silent host keeps its work. */
export const LEASE_MS = 1_000;
/** Ends a run that hangs. It is no promise of speed, so it leaves room for a busy machine. */
const PATIENCE_MS = 120_000;
/** Later messages on one subject are no points: 64 partitions renew their leases all the time. */
const MOST_ALIKE = 12;

/** A broker or a cluster, and a connection to it that meets no fault. */
export interface Site {
  readonly url: string;
  readonly nats: NatsConnection;
  readonly manager: JetStreamManager;
}

/** A connection to the mesh through a proxy of its own. It stands for a process. */
export interface Process {
  readonly mesh: Mesh;
  readonly wire: Wire;
  /** What a killed process still does counts for nothing, so it gets a ledger that nobody reads. */
  ledger: Ledger;
  /** Closed with the process. */
  readonly owned: AsyncDisposableStack;
  readonly killed: Promise<void>;
  /** Ends the process without a word to the broker, and starts another, as a supervisor does. */
  kill(): void;
}

/** The process that has a role at present. */
export interface Role {
  current: Promise<Process>;
}

/** The fault of a run, and the point at which it strikes. A service's request has no process. */
export interface Trap {
  readonly point: string;
  strike(run: Run, process: Process | undefined): Promise<Fate>;
}

/** Something that an operator or a client does. It rejects if it cannot say that it is done. */
type Command = (mesh: Mesh) => Promise<unknown>;

export class Run implements AsyncDisposable {
  readonly name = `sweep${randomBytes(6).toString("hex")}`;
  readonly site: Site;
  readonly ledger = new Ledger();
  /** The names of the messages since {@link begin}. */
  readonly points: string[] = [];
  /** The processes' warnings and the commands' errors, for the report of a failure. */
  readonly log: string[] = [];
  readonly owned = new AsyncDisposableStack();
  /** Settles when the fault is over. Undefined unless the run has reached its point. */
  struck: Promise<unknown> | undefined;
  /** How many more requests the service refuses. */
  outage = 0;
  /** The newest command, which a second operator gives too. */
  lastCommand: Command | undefined;
  readonly #trap: Trap | undefined;
  readonly #counts = new Map<string, number>();
  readonly #given: Command[] = [];
  readonly #untilMs = performance.now() + PATIENCE_MS;
  #isWatching = false;

  constructor(site: Site, trap?: Trap) {
    this.site = site;
    this.#trap = trap;
  }

  /** Ends the preparation: from now on, each message is a point. */
  begin(): void {
    this.#isWatching = true;
  }

  /** Lets no fault strike any more, and waits for the end of one that has. */
  async end(): Promise<void> {
    this.#isWatching = false;
    await this.struck;
  }

  /** Connects without a proxy. */
  async join(): Promise<Mesh> {
    return this.owned.use(await this.#connect(this.site.url, "bystander"));
  }

  /** Starts a process. Those of one role count their messages together, as any may get the work. */
  async start(name: string, program?: (process: Process) => Promise<unknown>): Promise<Role> {
    const boot = async (): Promise<Process> => {
      const owned = this.owned.use(new AsyncDisposableStack());
      let started: Process | undefined;
      const wire = owned.use(
        await startWire(this.site.url, (direction, subject) => {
          return started && this.reach(name, direction, withoutIds(subject, this.name), started);
        }),
      );
      const mesh = owned.use(await this.#connect(wire.url, name));
      const death = Promise.withResolvers<void>();
      const kill = (): void => {
        wire.close();
        process.ledger = new Ledger();
        role.current = boot();
        this.struck = Promise.all([this.struck, role.current]);
        death.resolve();
      };
      const { ledger } = this;
      const process: Process = { mesh, wire, ledger, owned, killed: death.promise, kill };
      await program?.(process);
      return (started = process);
    };
    const role = { current: boot() };
    await role.current;
    return role;
  }

  /** Notes a point, and strikes if it is the fault's. */
  reach(role: string, direction: Direction, subject: string, process?: Process) {
    if (!this.#isWatching) return undefined;
    const kind = `${role}:${direction}:${subject}`;
    const count = (this.#counts.get(kind) ?? 0) + 1;
    if (count > MOST_ALIKE) return undefined;
    this.#counts.set(kind, count);
    this.points.push(`${kind}:${count}`);
    if (this.points.at(-1) !== this.#trap?.point) return undefined;
    const fate = this.#trap!.strike(this, process).catch((error: unknown): Fate => {
      this.ledger.problems.push(`the fault has failed: ${String(error)}`);
      return "pass";
    });
    this.struck = Promise.all([this.struck, fate]);
    return fate;
  }

  /** Gives a command as a careful person does, and again from a new process if its own is killed. */
  async command(role: Role, command: Command): Promise<void> {
    this.lastCommand = command;
    await this.until("a command to succeed", async () => {
      const { mesh, killed } = await role.current;
      return Promise.race([this.attempt(mesh, command), killed.then(() => false)]);
    });
  }

  /**
   * Returns false if the command's error says that a repeat may help. An error that says that
   * somebody else has done the job is believed, so the audit fails if that is untrue.
   */
  async attempt(mesh: Mesh, command: Command): Promise<boolean> {
    this.#given.push(command);
    try {
      await command(mesh);
      return true;
    } catch (error) {
      this.log.push(`command: ${String(error)}`);
      if (!isMeshError(error)) throw error;
      if (error.code === "CONFLICT" || error.code === "NO_TASK") {
        const isAlone = this.#given.filter((one) => one === command).length === 1;
        if (isAlone) this.ledger.problems.push(`a command blames another: ${error.message}`);
        return !error.retryable;
      }
      if (error.retryable || error.code === "TIMEOUT") return false;
      throw error;
    }
  }

  /** Waits for a state. Gives up as soon as a promise is broken. */
  async until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    const late = AbortSignal.timeout(Math.max(0, Math.ceil(this.#untilMs - performance.now())));
    const gaveUp = once(late, "abort").then(() => false);
    for (let ms = 10; !(await Promise.race([holds(), gaveUp])); ms = Math.min(2 * ms, 500)) {
      if (late.aborted || this.ledger.problems.length > 0) throw new Error(`waited for ${what}`);
      await sleep(ms);
    }
  }

  /** The names of the mesh's streams. */
  async streams(): Promise<string[]> {
    const names = await Array.fromAsync(this.site.manager.streams.names());
    return names.filter((name) => name.includes(this.name));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end();
    await this.owned.disposeAsync();
    // A stream that stays costs an idle broker little, and it goes with the broker's store.
    const remove = (name: string) => this.site.manager.streams.delete(name).catch(() => false);
    await Promise.all((await this.streams().catch(() => [])).map(remove));
  }

  #connect(servers: string, name: string): Promise<Mesh> {
    const keep = (_: object, text: string) => void this.log.push(`${name}: ${text}`);
    const log: Logger = { debug() {}, info() {}, warn: keep, error: keep, child: () => log };
    // Its ids begin with its name, and a digit makes each of them one that a point leaves out.
    return connect({
      servers,
      mesh: this.name,
      name: `${name}1`,
      http: false,
      timeout: "30s",
      log,
    });
  }
}
