import { MeshError, toMeshError } from "@plexus/core";
import { Replica, TIMEOUT_TICKS, primaryOf } from "@plexus/core/pbft";
import type { Effects, Fact, Message, Notice, Reply } from "@plexus/core/pbft";
import type { GroupConfig } from "./group-config.ts";
import { Disk } from "./disk.ts";
import { MachineService } from "./service.ts";
import { ALL, CLIENTS, Transport, toSession } from "./transport.ts";
import type { MachineReplica, MachineReplicaOptions, MachineReplicaStatus } from "./types.ts";

/** Runs a PBFT replica, whose logic does no I/O, by connecting it to a clock, a disk and the brokers. */
export class ReplicaDriver implements MachineReplica {
  readonly name: string;
  readonly #config: GroupConfig;
  readonly #transport: Transport;
  readonly #disk: Disk;
  readonly #service: MachineService;
  readonly #replica: Replica;
  readonly #ticker: NodeJS.Timeout;
  readonly #closed = Promise.withResolvers<MeshError | undefined>();
  readonly #unstored: Fact[] = [];
  readonly #unsent: [message: Message | Reply, to: string][] = [];
  /** The pending replies, at most one per session however often its request is replayed. */
  readonly #replies = new Map<string, Reply>();
  #flushing: NodeJS.Immediate | undefined;
  #stopped = false;

  static async start(config: GroupConfig, options: MachineReplicaOptions): Promise<MachineReplica> {
    const transport = new Transport(config, options);
    const { name } = transport.notary;
    if (!config.replicas.includes(name))
      throw new MeshError(
        "UNAUTHORIZED",
        `${name} is a client of ${config.machine.name}, not a replica. Use client().`,
      );
    const disk = Disk.open(options.directory, `${config.id} ${name}`);
    let driver: ReplicaDriver;
    try {
      driver = new ReplicaDriver(config, transport, disk);
    } catch (error) {
      disk.close();
      throw toMeshError(error);
    }
    await driver.#listen();
    return driver;
  }

  private constructor(config: GroupConfig, transport: Transport, disk: Disk) {
    this.name = transport.notary.name;
    this.#config = config;
    this.#transport = transport;
    this.#disk = disk;
    this.#service = new MachineService(config.machine, transport.log);
    const effects: Effects = {
      store: (fact) => this.#unstored.push(fact),
      send: (message, to = ALL) => this.#unsent.push([message, to]),
      reply: (reply) => this.#replies.set(`${reply.client} ${reply.session}`, reply),
      notice: (notice) => this.#logNotice(notice),
    };
    this.#replica = new Replica(config, transport.notary, this.#service, effects, disk.read());
    this.#ticker = setInterval(
      () => this.#step(() => this.#replica.tick(Date.now())),
      config.viewTimeoutMs / TIMEOUT_TICKS,
    );
  }

  get state(): unknown {
    return this.#service.state;
  }

  get closed(): Promise<MeshError | undefined> {
    return this.#closed.promise;
  }

  status(): MachineReplicaStatus {
    const { log, executed, waiting } = this.#replica;
    const primary = log.active ? primaryOf(this.#config, log.view) : undefined;
    return {
      view: log.view,
      primary,
      executed,
      stable: log.low,
      waiting,
      rejected: this.#transport.rejected,
    };
  }

  async close(): Promise<void> {
    this.#flush({ all: true });
    this.#stop();
    await this.closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #listen(): Promise<void> {
    const senders = [CLIENTS, ...this.#config.replicas].filter((one) => one !== this.name);
    try {
      await this.#transport.listen(
        [[this.name, "*"], ...senders.map((from) => [ALL, from] as const)],
        (message) => {
          if (message.type !== "reply") this.#step(() => this.#replica.receive(message));
        },
        (error) => this.#stop(error),
      );
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  /** Runs a step of the replica. All steps in one turn of the event loop share one disk write. */
  #step(step: () => void): void {
    this.#orStop(() => {
      step();
      this.#flushing ??= setImmediate(() => this.#flush());
    });
  }

  /** Writes pending facts to disk, then sends pending messages. Messages are sent nowhere else, so the disk always comes first. */
  #flush({ all = false } = {}): void {
    this.#flushing = undefined;
    this.#orStop(() => {
      if (all || this.#unsent.length > 0 || this.#unstored.some(({ type }) => type !== "committed"))
        this.#disk.write(this.#unstored.splice(0));
      for (const reply of this.#replies.values())
        this.#transport.send(reply, toSession(reply.session));
      this.#replies.clear();
      for (const [message, to] of this.#unsent.splice(0)) this.#transport.send(message, to);
    });
  }

  /** Runs `work`, and stops the replica if it throws. A replica that cannot persist its votes, as on a full disk, must go silent. */
  #orStop(work: () => void): void {
    if (this.#stopped) return;
    try {
      work();
    } catch (err) {
      this.#transport.log.error(
        { err },
        "the replica has stopped; fix the cause, and start it on the same directory",
      );
      this.#stop(toMeshError(err));
    }
  }

  #stop(reason?: MeshError): void {
    if (this.#stopped) return;
    this.#stopped = true;
    clearInterval(this.#ticker);
    clearImmediate(this.#flushing);
    this.#disk.close();
    const settle = (): void => this.#closed.resolve(reason);
    this.#transport.close().then(settle, settle);
  }

  #logNotice({ type, ...fields }: Notice): void {
    const { log } = this.#transport;
    if (type === "left-view")
      log.info(fields, "commands wait too long: asking for another primary");
    else if (type === "entered-view") log.warn(this.status(), "the primary was replaced");
    else if (type === "transferred") log.info(fields, "fetched the state from other replicas");
    else if (type === "diverged")
      log.error(
        fields,
        "the state differs from that of other replicas: apply is not deterministic, or their machine is another",
      );
  }
}
