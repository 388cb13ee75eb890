import { hash } from "node:crypto";
import {
  GRAPH_PREFIX,
  noteId,
  MeshError,
  assistantOf,
  currentWork,
  isMeshError,
  toMs,
  needing,
  isSecret,
  type Agent,
  type Grant,
  type Right,
  type RunChild,
  type Work,
} from "@plexus/core";
import { ignoring } from "../../../base/expected-errors.ts";
import { nowMs } from "../../../base/clock.ts";
import type { InstanceReport } from "../../../runtime/membership/instance-report.ts";
import { ownerOf, runtimeOf } from "../../../runtime/isolation.ts";
import { closedError, retryUntilDecided } from "../../../runtime/retry-until-decided.ts";
import type { Runtime } from "../../../runtime/runtime.ts";
import { TaskIndex, type FoundTasks, type TaskQuery } from "../search/task-index.ts";
import { keptFailures, reopenFailures, type KeptFailure } from "../search/kept-failures.ts";
import { balanceOf, type Balance } from "../search/balance.ts";
import { Cancellation, type Reach } from "../cancellation.ts";
import {
  assertTaskWithinLimits,
  assertWithinLimits,
  limitsOf,
  listWithinLimits,
  withinLimits,
} from "../search/capability-limits.ts";
import { stopCheck, type StopCheck } from "../workers/stop-check.ts";
import {
  StoredLetters,
  noLetter,
  type DeadLetters,
  type RetryTerms,
} from "../../dead-letters/dead-letters.ts";
import { validateTaskId, type Handle, type TaskHandle } from "../handle.ts";
import { findCopy, waitersOf } from "../kept-results.ts";
import { keyedId, tenantsId } from "../keyed-task.ts";
import { checkListOptions, type ListOptions } from "../list-options.ts";
import { listTasks, searchIds, type ListTasksOptions } from "../search/list.ts";
import { Offers, type Wanted } from "../offers.ts";
import type { TaskServices, TaskOptions } from "../services.ts";
import type { TaskStatus } from "../status.ts";
import { durableCapability, type SubmitOptions } from "../submit-options.ts";
import { submitOnce } from "./submit-once.ts";
import { Tasks } from "../workers/tasks.ts";
import { wake } from "../requeue.ts";
import { noTask } from "../watch.ts";
import { UnresolvedTask } from "./unresolved-task.ts";
import { TaskSearch, type Owner } from "./task-search.ts";

const OPEN_MS = 30_000;

function needingOf(agent: Owner, right: Right, meaning?: string): (error: unknown) => never {
  const name = agent ?? "<the agent>";
  let kind: Grant["kind"] = name.startsWith(GRAPH_PREFIX) ? "graph" : "agent";
  if (assistantOf(name) !== undefined) kind = "assistant";
  return needing({ right, kind, name }, meaning && agent ? `${meaning} of ${agent}` : meaning);
}

/** Routes each task operation of this process to the streams of the agent concerned, shared or isolated. */
export class TaskRouter {
  readonly #runtime: Runtime;
  readonly #options: TaskOptions;
  readonly #offers: Offers;
  readonly #cancellation: Cancellation;
  readonly #tasks = new Map<Owner, Tasks>();
  /** Searches across agents' streams. Undefined if no agent is isolated, since all tasks are then in the shared streams. */
  readonly #search: TaskSearch | undefined;
  #index: TaskIndex | undefined;
  #closed = false;

  readonly deadLetters: DeadLetters = {
    list: async (given) => {
      const options = given ?? {};
      const { limit } = checkListOptions(options);
      // `reads` reaches only the dead letters of tasks, and a name does not tell what its owner is.
      const refused = needingOf(options.agent, "deadLetters", "read the dead letters");
      const found = await this.#read(options, (one) => this.#lettersIn(one).list(options), refused);
      return this.#search ? found.toSorted((a, b) => a.at - b.at).slice(-limit) : found;
    },
    get: async (id) => {
      const letter = await (await this.#lettersWith(id)).get(id);
      assertWithinLimits(this.#runtime, letter);
      return letter;
    },
    retry: async (id, edit) => {
      // Check the shape of `edit`, because `ids.map(retry)` passes an index as the second argument.
      const { dropFailures } = Object(edit) as RetryTerms;
      if (dropFailures && "input" in edit!) {
        const text =
          "Another input starts a new task, which has kept nothing: leave dropFailures out.";
        throw new MeshError("INVALID_INPUT", text);
      }
      if (dropFailures) return this.retry(id, { dropFailures });
      return this.#decide(id, (letters) => letters.retry(id, edit));
    },
    discard: (id) => this.#decide(id, (letters) => letters.discard(id)),
  };

  constructor(runtime: Runtime, options: TaskOptions, reach: Omit<Reach, "services">) {
    this.#cancellation = new Cancellation({ services: (agent) => this.services(agent), ...reach });
    this.#runtime = runtime;
    this.#options = options;
    this.#offers = new Offers(runtime);
    if (runtime.isolated === false) this.of(undefined);
    else this.#search = new TaskSearch(runtime, options, () => this.#tasks.keys());
  }

  /** Returns the `Tasks` of an agent, or of the shared streams. The object stays cached and subscribed until the connection closes. */
  of(agent: Owner): Tasks {
    const owner = agent === undefined ? undefined : ownerOf(this.#runtime, agent);
    return this.#tasks.getOrInsertComputed(owner, () => {
      if (this.#closed) throw closedError();
      return new Tasks(runtimeOf(this.#runtime, owner), this.#options, this.#cancellation);
    });
  }

  /** Returns the task streams of an agent, or the shared streams if `agent` is undefined. */
  services(agent: Owner): TaskServices {
    return this.#search?.services(agent) ?? this.of(agent).services;
  }

  *running(): ReturnType<Tasks["running"]> {
    for (const tasks of this.#tasks.values()) yield* tasks.running();
  }

  submit(contract: Agent, name: string, input: unknown, options: SubmitOptions): Promise<Handle> {
    const tasks = this.of(contract.name);
    return submitOnce(`${contract.name}.${name}`, input, options, {
      secret: isSecret(contract),
      submit: (work, ...given) => tasks.submit(work, contract, name, ...given),
      open: (id) => tasks.open(id, contract.capabilities[name]),
      resultsMs: () => tasks.services.store.resultsMs,
    });
  }

  submitByName(
    agent: string,
    name: string,
    input: unknown,
    options: SubmitOptions,
  ): Promise<Handle> {
    return submitOnce(`${agent}.${name}`, input, options, {
      submit: (work, ...given) => this.#submitByName(work, agent, name, ...given),
      open: (id) => this.of(agent).open(id),
      resultsMs: () => this.services(agent).store.resultsMs,
    });
  }

  async #submitByName(...submission: Parameters<Tasks["submitByName"]>): Promise<Handle> {
    const [, agent, , , { timeout = OPEN_MS }] = submission;
    const owner = ownerOf(this.#runtime, agent);
    if (owner !== undefined && !this.#tasks.has(owner)) {
      // The name may be untrusted input, so check that the broker accepts it before caching anything under it.
      const { store } = this.services(owner);
      const untilMs = nowMs() + toMs(timeout);
      await this.#persist(
        () => store.open(),
        () => nowMs() < untilMs,
      );
    }
    return this.of(agent).submitByName(...submission);
  }

  /** Submits a task to the best agent that offers the capability. */
  submitWanted(wanted: Wanted, input: unknown, options: SubmitOptions = {}): Promise<TaskHandle> {
    return submitOnce<TaskHandle>(wanted.capability, input, options, {
      submit: (work, ...given) => this.#submitWanted(work, wanted, ...given),
      open: (id) => this.open(id),
      resultsMs: () => this.of(undefined).services.store.resultsMs,
    });
  }

  async #submitWanted(
    work: Work,
    wanted: Wanted,
    input: unknown,
    options: SubmitOptions,
  ): Promise<Handle> {
    const { capability, otherwise } = wanted;
    if (typeof otherwise?.agent === "object") {
      durableCapability(otherwise.agent, otherwise.capability);
    }
    // Isolated agents share no stream that could deduplicate an idempotency key. So search for the key's task, and seed the random choice
    // of agent by the key, so that concurrent submitters agree.
    const id =
      this.#search && options.key !== undefined ? keyedId("*", capability, options.key) : undefined;
    const lot =
      id === undefined ? Math.random : () => hash("sha256", id, "buffer").readUInt32BE() / 2 ** 32;
    const asked = { capability, input };
    const tenant = options.tenant ?? work.tenant;
    const own = id && tenant && (await this.#earlier(tenantsId(id, tenant)));
    const earlier = own || (id && (await this.#earlier(id)));
    if (earlier) {
      const given = earlier.capability === capability ? input : asked;
      return this.#submitByName(work, earlier.agent, earlier.capability, given, options, asked);
    }
    const agent = await this.#offers.pick(wanted, lot);
    if (agent !== undefined)
      return this.#submitByName(work, agent, capability, input, options, asked);
    const { agent: other, capability: any } = otherwise!;
    const name = typeof other === "string" ? other : other.name;
    return this.#submitByName(work, name, any, asked, options, asked);
  }

  /** Returns the handle of any task, whoever submitted it. */
  open(id: string, agent?: string): TaskHandle {
    const search = this.#search;
    const isLimited = limitsOf(this.#runtime).size > 0;
    if (search === undefined && !isLimited) return this.of(undefined).open(id);
    const find = async (): Promise<Tasks> => {
      if (search === undefined) return this.of(undefined);
      if (agent === undefined) return this.of(await search.ownerOf(id));
      const found = search.services(agent).store.find(id);
      if (await found.catch(needingOf(agent, "reads", "read tasks"))) return this.of(agent);
      throw noTask(id);
    };
    const seek = async (): Promise<Handle> => {
      const waiters = waitersOf(currentWork());
      const copy = (await findCopy(id, waiters)) ?? (await findCopy(noteId("open", id), waiters));
      if (copy) return this.of(copy.agent).open(id);
      const tasks = await find();
      if (isLimited && !(await assertTaskWithinLimits(tasks.services, id))) throw noTask(id);
      return tasks.open(id);
    };
    return new UnresolvedTask(validateTaskId(id), (wanted) => this.#persist(seek, wanted), agent);
  }

  async wake(id: string): Promise<boolean> {
    const services = await this.#holding(id);
    return services !== undefined && wake(services, id);
  }

  /** Cancels a child task or run of the workflow run named `parent`. Returns false if this broker does not have the task. */
  cancelChild(child: RunChild, parent: string): Promise<boolean> {
    return this.#cancellation.cancelChild(this.#runtime, child, parent);
  }

  stopCheck(id: string): StopCheck {
    const seek = () => this.#holding(id);
    return stopCheck(id, () => this.#persist(seek, () => true));
  }

  list(options: ListTasksOptions): Promise<TaskStatus[]> {
    return listTasks((list) => this.#read(options, list), options);
  }

  search(query: TaskQuery): Promise<FoundTasks> {
    const { personalKeys } = this.#runtime;
    this.#index ??= new TaskIndex((where, read) => this.#read(where, read), personalKeys);
    return this.#index.search(query);
  }

  async ids(matches: (id: string) => boolean): Promise<string[]> {
    return [...new Set(await this.#read({}, (one) => searchIds(one, matches)))];
  }

  /** Runs `read` on every set of task streams that this user may read, and joins the results. */
  inAllStreams<T>(
    read: (services: TaskServices) => Promise<T[]>,
    options: ListOptions = {},
  ): Promise<T[]> {
    return this.#read(options, read);
  }

  /** Adds a canceled task and the descendants that were canceled with it to `ended`. */
  async endedWith(id: string, ended: Set<string>): Promise<void> {
    const services = await this.#holding(id);
    if (services) await this.#cancellation.endedWith(services, id, ended);
  }

  /** Reports how the agents' work is spread over instances and lanes. */
  balance(agents: readonly string[], reports: readonly InstanceReport[]): Promise<Balance> {
    return balanceOf((agent) => this.services(agent), agents, reports);
  }

  connectionLost(): void {
    this.#search?.js.connectionLost();
    for (const tasks of this.#tasks.values()) tasks.connectionLost();
  }

  connectionRestored(): void {
    this.#search?.connectionRestored();
    for (const tasks of this.#tasks.values()) tasks.connectionRestored();
  }

  close(): void {
    this.#closed = true;
    this.#offers.close();
    this.#search?.js.close();
    for (const tasks of this.#tasks.values()) tasks.close();
  }

  #persist<T>(request: () => Promise<T>, wanted: () => boolean): Promise<T> {
    return retryUntilDecided(this.#runtime, request, {
      untilMs: Number.MAX_VALUE, // finite, so that retries end if the broker refuses to let this process reconnect
      closed: () => this.#closed || !wanted(),
    });
  }

  #read<T>(
    options: ListOptions,
    read: (services: TaskServices) => Promise<T[]>,
    refused = needingOf(options.agent, "reads", "read the tasks"),
  ): Promise<T[]> {
    const { agent } = options;
    return listWithinLimits(this.#runtime, options, (onPartial) => {
      if (this.#search && agent === undefined) return this.#search.everywhere(read, onPartial);
      return read(this.services(agent)).catch(refused);
    });
  }

  /** Returns the status of an existing task, or undefined if there is none that this user may read. */
  async #earlier(id: string): Promise<TaskStatus | undefined> {
    return this.open(id).status().catch(ignoring("NO_TASK", "UNAUTHORIZED"));
  }

  /** Returns the streams that would hold a task, or undefined if a search finds the task in none. */
  async #holding(id: string): Promise<TaskServices | undefined> {
    validateTaskId(id);
    try {
      return this.of(await this.#search?.ownerOf(id)).services;
    } catch (error) {
      if (isMeshError(error, "NO_TASK")) return undefined;
      throw error;
    }
  }

  async #lettersWith(id: string): Promise<DeadLetters> {
    const services = await this.#holding(id);
    if (services === undefined) throw noLetter(id);
    return this.#lettersIn(services);
  }

  /** Retries a dead letter as one of several. */
  retry(id: string, terms: RetryTerms): Promise<TaskHandle> {
    const retry = async (letters: DeadLetters, services: TaskServices) => {
      if (terms.dropFailures) await reopenFailures(this, services, id);
      return letters.retry(id);
    };
    return this.#decide(id, retry, terms);
  }

  /** Lists the failures that the retry of a dead letter would get again. */
  keptFailures(id: string): Promise<KeptFailure[]> {
    return this.#decide(id, (_, services) => keptFailures(this, services, id));
  }

  async #decide<T>(
    id: string,
    decide: (letters: DeadLetters, services: TaskServices) => Promise<T>,
    terms?: RetryTerms,
  ): Promise<T> {
    const services = await this.#holding(id).catch(needingOf(undefined, "deadLetters"));
    if (services === undefined) throw noLetter(id);
    const { owner } = services.runtime.subjects;
    return decide(this.#lettersIn(services, terms), services).catch(
      needingOf(owner, "deadLetters", "retry or discard dead letters"),
    );
  }

  #lettersIn(services: TaskServices, terms?: RetryTerms): DeadLetters {
    const open = (id: string) => this.of(services.runtime.subjects.owner).open(id);
    return new StoredLetters(services, open, withinLimits(this.#runtime), terms);
  }
}
