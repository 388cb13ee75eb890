import { hostname } from "node:os";
import { dirname, extname, resolve as resolvePath } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { settledWithin, type Role } from "@plexus/core";
import { Supervisor, type ProcessEvent, type ProcessSpec } from "@plexus/local";
import type { InstanceInfo, Mesh } from "@plexus/mesh";
import { REPLICA_ENV, type Driver, type Replicas } from "@plexus/ops";
import { commandSpecs, namedFiles } from "./commands.ts";
import type { DevGateway } from "./gateway.ts";
import { ImportWatch, type Changes } from "./import-watch.ts";
import { loadMeshFile, type LoadedMesh } from "./mesh-file.ts";
import { Reloader } from "./reloader.ts";
import type { DevSecurity } from "./security.ts";
import type { DevView } from "./view.ts";

/** Time in ms that a process has to join the mesh before startup continues without it. */
const READY_MS = 5_000;
/** The name under which the mesh file's imports are watched. No process can have this name. */
const MESH_FILE = "mesh file";

/** Matches the output line with which a process announces the URL of its web server. */
const LISTENING = /^listening on (https?:\/\/[\w.:/[\]-]+)$/i;

/** Time in ms that a process gets to stop while none of its instances reports a drain. A subscription drains for up to 30 s. */
const STOP_MS = 40_000;

/** Time in ms that the autoscaler waits for a process to respond, so that a hung process does not block it. */
const ANSWER_MS = 500;

/** A process, with the module that it runs and its entry in the mesh file. */
interface ModuleProcess extends ProcessSpec {
  readonly module: string;
  readonly entry: string;
  /** The command of the service that the process is, or that it runs. */
  readonly command?: readonly string[] | undefined;
  /** A change of role restarts the process, because its startup may have failed on a refused operation. */
  readonly role?: Role | undefined;
}

interface ProjectOptions {
  readonly file: string;
  readonly definition: LoadedMesh;
  /** The files that the mesh file has imported, each with a fingerprint of its metadata for detecting changes. */
  readonly stamps?: ReadonlyMap<string, string>;
  readonly security?: DevSecurity | undefined;
  readonly gateway?: DevGateway;
  readonly mesh: Mesh;
  readonly view: DevView;
  /** Tells the processes where the mesh is. */
  readonly env: Readonly<Record<string, string>>;
  readonly watch: boolean;
  /** If true, entries with a scaling policy begin with no process instead of their minimum. */
  readonly idle?: boolean;
  /** Called after the mesh file has been reloaded. */
  readonly onApplied?: () => void;
}

/** Keeps the processes of a mesh file running, and reloads them when their sources change. Also the autoscaler's local driver. */
export class Project implements Driver, AsyncDisposable {
  /** Resolves when every process has joined the mesh, is listening, has ended, or has timed out. */
  readonly started: Promise<unknown>;
  /** The addresses at which processes have said that they listen, by process. */
  readonly #addresses = new Map<string, string>();
  #onAddress: ((process: string, address: string) => void) | undefined;
  readonly #listening = new Map<string, () => void>();
  readonly #options: ProjectOptions;
  readonly #supervisor: Supervisor;
  readonly #reloader = new Reloader((name) => this.#restart(name));
  readonly #imports: ImportWatch | undefined;
  readonly #pids = new Map<number, string>();
  /** The instances that each process has hosted since its last start. Needed because a draining instance has left the registry. */
  readonly #instances = new Map<string, Set<string>>();
  readonly #starting = new Map<string, () => void>();
  readonly #stopListening: () => void;
  /** The names of the processes that the autoscaler has asked for, by the agent's name in the mesh file. */
  readonly #replicas = new Map<string, readonly string[]>();
  /** The processes that are no longer replicas but have not exited yet, each with its entry in the mesh file. */
  readonly #draining = new Map<string, string>();
  /** Processes that are being stopped in order to start again, or for good. */
  readonly #stopping = new Set<string>();
  /** Processes that have ended by themselves, as after `plexus agents drain`. */
  readonly #ended = new Set<string>();
  #definition: LoadedMesh;
  #specs: Map<string, ModuleProcess>;
  #applied = Promise.resolve();
  #closed = false;

  constructor(options: ProjectOptions) {
    const { file, definition, mesh, watch, stamps = new Map() } = options;
    this.#options = options;
    this.#definition = definition;
    this.#supervisor = new Supervisor({
      onEvent: (event) => this.#note(event),
      beforeStart: (name) => this.#rewatch(name),
      stopTimeoutMs: STOP_MS,
      isDraining: (name) => this.#isDraining(name),
    });
    for (const [entry, { scale }] of Object.entries(definition.agents))
      if (scale)
        this.#replicas.set(entry, numbered(entry, options.idle ? 0 : Math.max(1, scale.min)));
    this.#specs = processSpecs(definition, options.security, this.#replicas);
    this.#imports = watch ? new ImportWatch((changes) => this.#changed(changes)) : undefined;
    this.#imports?.begin(MESH_FILE, file);
    this.#imports?.add(MESH_FILE, stamps);
    this.#stopListening = mesh.agents.watch(({ type, instance }) => {
      if (type === "joined") this.#joined(instance);
    });
    this.started = Promise.all(
      [...this.#specs.keys()].map((name) => {
        const listens = new Promise<void>((resolve) => void this.#listening.set(name, resolve));
        return Promise.race([this.#restart(name), listens]);
      }),
    );
  }

  /**
   * The name of the managed process that hosts an instance, if any. Also matches by pid, since a module may give connect() its own name.
   */
  processOf({ host, pid, name }: InstanceInfo): string | undefined {
    return (host === hostname() ? this.#pids.get(pid) : undefined) ?? this.#specs.get(name)?.name;
  }

  /** Calls `listener` with each process's address: now, and whenever a process starts late or changes its address. */
  followAddresses(listener: (process: string, address: string) => void): void {
    this.#onAddress = listener;
    for (const [process, address] of this.#addresses) listener(process, address);
  }

  /** The mesh file as it was read last. */
  get definition(): LoadedMesh {
    return this.#definition;
  }

  async read(entry: string): Promise<Replicas> {
    const live = new Set(this.#options.mesh.agents().map(({ instance }) => instance));
    const checks = this.#running(entry).map(async (name) => {
      // Detect a process that is draining after `plexus agents drain`: it has left the registry, and will exit by itself.
      const instances = this.#instances.get(name);
      const hasLeft = [...(instances ?? [])].every((one) => !live.has(one));
      if (!hasLeft || this.#stopping.has(name) || !(await this.#isDraining(name))) return;
      const isSameLife = this.#instances.get(name) === instances && !this.#ended.has(name);
      if (isSameLife && !this.#stopping.has(name)) this.#draining.set(name, entry);
    });
    await settledWithin(Promise.all(checks), ANSWER_MS);
    return { count: this.#running(entry).length, exclusive: true };
  }

  /** Sets an agent's replica count. A new replica takes the lowest unused number, so it does not wait for a draining one. */
  async set(entry: string, count: number, _signal?: AbortSignal, most = count): Promise<number> {
    const running = this.#running(entry);
    const draining = [...this.#draining].flatMap(([name, of]) => (of === entry ? [name] : []));
    const taken = new Set([...running, ...draining]);
    const added = numbered(entry, most)
      .filter((name) => !taken.has(name))
      .slice(0, Math.max(0, Math.min(count - running.length, most - taken.size)));
    const names = [...running.slice(0, count), ...added];
    this.#replicas.set(entry, names);
    this.#specs = processSpecs(this.#definition, this.#options.security, this.#replicas);
    for (const name of running.slice(count)) {
      this.#draining.set(name, entry);
      void this.#restart(name).then(() => this.#draining.delete(name));
    }
    for (const name of added) {
      this.#ended.delete(name);
      void this.#restart(name);
    }
    return names.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    this.#imports?.[Symbol.dispose]();
    this.#stopListening();
    for (const goOn of this.#starting.values()) goOn();
    await this.#supervisor[Symbol.asyncDispose]();
  }

  /** The names of the running or starting processes of one agent in the mesh file. */
  #running(entry: string): string[] {
    return [...this.#specs.values()]
      .filter((spec) => spec.entry === entry)
      .map(({ name }) => name)
      .filter((name) => !this.#ended.has(name) && !this.#draining.has(name));
  }

  #rewatch(name: string): void {
    const spec = this.#specs.get(name);
    this.#imports?.forget(name);
    if (spec === undefined) return;
    const files = spec.command
      ? namedFiles(spec.command, dirname(this.#options.file))
      : [spec.module];
    this.#imports?.begin(name, ...files);
  }

  #note(event: ProcessEvent): void {
    if (event.event === "started") {
      for (const [pid, name] of this.#pids) if (name === event.process) this.#pids.delete(pid);
      this.#pids.set(event.pid, event.process);
      this.#instances.set(event.process, new Set());
      this.#ended.delete(event.process);
    }
    if (event.event === "ended") this.#ended.add(event.process);
    if (["ended", "stopped"].includes(event.event)) this.#draining.delete(event.process);
    // A process that crashes while it drains may have been replaced, and must not come back.
    if (event.event === "restarting" && this.#draining.delete(event.process)) {
      this.#ended.add(event.process);
      void this.#supervisor.stop(event.process);
    }
    if (event.event === "ended") this.#starting.get(event.process)?.();
    this.#options.view.show(event);
    const [, address] = (event.event === "line" && LISTENING.exec(event.line)) || [];
    if (address === undefined || address === this.#addresses.get(event.process)) return;
    this.#addresses.set(event.process, address);
    this.#listening.get(event.process)?.();
    this.#onAddress?.(event.process, address);
  }

  #joined(info: InstanceInfo): void {
    const process = this.processOf(info);
    if (process === undefined) return;
    this.#instances.get(process)?.add(info.instance);
    this.#options.view.show({
      event: "ready",
      process,
      agent: info.agent,
      instance: info.instance,
    });
    this.#starting.get(process)?.();
  }

  async #isDraining(name: string): Promise<boolean> {
    const { agents } = this.#options.mesh;
    const instances = [...(this.#instances.get(name) ?? [])];
    const reports = await Promise.allSettled(instances.map(async (one) => agents.inspect(one)));
    return reports.some((report) => report.status === "fulfilled" && report.value.draining);
  }

  /** Handles changed files. The mesh file is applied first, so that a role is in force before the process that needs it starts. */
  #changed(changes: Changes): void {
    const files = new Set([...changes.values()].flatMap((some) => Array.from(some)));
    const apply = async (): Promise<void> => {
      const before = this.#specs;
      if (changes.has(MESH_FILE)) await this.#applyMeshFile();
      const now = this.#specs;
      const touched = [...new Map([...before, ...now]).values()].filter(
        ({ name }) => changes.has(name) || !isDeepStrictEqual(before.get(name), now.get(name)),
      );
      this.#reload([...files], touched);
    };
    this.#applied = this.#applied.then(apply);
  }

  async #applyMeshFile(): Promise<void> {
    const { file, view, definition, security } = this.#options;
    const stamps = new Map<string, string>();
    try {
      const loaded = await loadMeshFile(file, stamps).finally(() =>
        this.#imports?.add(MESH_FILE, stamps),
      );
      if (loaded.mesh !== definition.mesh)
        throw new Error("Another name of the mesh needs a new plexus dev.");
      await security?.apply(loaded);
      void this.#options.gateway?.apply(loaded);
      this.#definition = loaded;
      this.#specs = processSpecs(loaded, security, this.#replicas);
      this.#options.onApplied?.();
      view.show({ event: "mesh-file-changed", file });
    } catch (error) {
      view.show({ event: "mesh-file-changed", file, problem: (error as Error).message });
    }
  }

  #reload(files: readonly string[], touched: readonly ModuleProcess[]): void {
    if (touched.length === 0) return;
    this.#options.view.show({
      event: "reloading",
      files,
      processes: touched.map(({ name }) => name),
    });
    for (const [module, specs] of Map.groupBy(touched, (spec) => spec.module)) {
      const names = specs.map(({ name }) => name);
      this.#reloader.reload(module, names);
      for (const name of names) this.#starting.get(name)?.(); // stop waiting for a failed start, so that the fix is loaded at once
    }
  }

  /** Stops a process, and starts it again if the mesh file still has it. Resolves when it has joined the mesh or timed out. */
  async #restart(name: string): Promise<void> {
    this.#stopping.add(name);
    await this.#supervisor.stop(name);
    this.#stopping.delete(name);
    const spec = this.#specs.get(name);
    if (spec === undefined || this.#closed) return this.#imports?.forget(name);
    if (spec.isService)
      return this.#supervisor.start({ ...spec, cwd: dirname(this.#options.file) });
    const joined = new Promise<void>((resolve) => void this.#starting.set(name, resolve));
    // Agents resolve their packages the way this process does.
    const execArgv = process.execArgv.filter(
      (option, at, all) =>
        /^(?:-C|--conditions)\b/.test(option) || /^(?:-C|--conditions)$/.test(all[at - 1] ?? ""),
    );
    if (this.#imports) execArgv.unshift(this.#imports.optionFor(name));
    const loader = new URL(`./bundler-imports${extname(import.meta.url)}`, import.meta.url);
    execArgv.unshift(`--import=${loader.href}`);
    const file = resolvePath(this.#options.file);
    this.#supervisor.start({
      ...spec,
      ...(spec.command && { args: ["run", spec.entry, "--mesh-file", file], cwd: dirname(file) }),
      execArgv,
      env: { ...spec.env, ...this.#options.env, PLEXUS_NAME: name },
    });
    await settledWithin(joined, READY_MS);
  }
}

function numbered(entry: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${entry}-${index + 1}`);
}

/** One process for every replica of every agent, by name: `greeter`, or `greeter-1`, `greeter-2`. Commands come first. */
export function processSpecs(
  { agents }: LoadedMesh,
  security?: DevSecurity,
  scaled?: ReadonlyMap<string, readonly string[]>,
): Map<string, ModuleProcess> {
  const specs = Object.entries(agents).flatMap(
    ([agent, { module, command, graphs, replicas, scale, env, args, role }]) => {
      const fixed = replicas === 1 ? [agent] : numbered(agent, replicas);
      return (scale ? (scaled?.get(agent) ?? numbered(agent, 1)) : fixed).map((name) => ({
        entry: agent,
        name,
        module: module ?? agent,
        command: module === undefined ? command : undefined,
        script: graphs || module === undefined ? process.argv[1]! : module,
        env: {
          ...(scale && REPLICA_ENV),
          ...env,
          ...(security && { PLEXUS_CREDS: security.fileOf(agent) }),
        },
        role: security && role,
        args: graphs ? ["workflow", "serve", module!, ...args] : args,
        cwd: dirname(module ?? "."),
      }));
    },
  );
  return new Map([...commandSpecs(agents), ...specs].map((spec) => [spec.name, spec]));
}
