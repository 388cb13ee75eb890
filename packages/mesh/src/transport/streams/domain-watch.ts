import { MeshError, settledWithin, type Subjects } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Logger } from "../../base/log.ts";
import type { Link, LinkSubscription } from "../connection/link.ts";

const ANSWER_MS = 1_000;
const PATIENCE_MS = 100; // extra wait for an answer from beyond a leaf node, once joining is otherwise done
const PERIOD_MS = 5_000; // poll, because no server announces that a leaf node's link is back
const SELDOM_MS = 60_000; // interval for repeated log lines, and for checks whose answer rarely changes

/** The services that a {@link DomainWatch} needs from its process. */
export interface DomainWatchContext {
  readonly link: Link;
  readonly subjects: Subjects;
  readonly log: Logger;
}

/**
 * Detects other processes that store the same mesh in another JetStream domain. Leaf nodes forward the mesh's messages, so both sides would
 * store and execute each task, and grant each lease. The processes of one domain form a queue group, of which one answers.
 */
export class DomainWatch {
  readonly #context: DomainWatchContext;
  readonly #ignoreRefusals: () => void;
  #others: LinkSubscription | undefined;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;
  /** The reply subject on which this process last told another process its JetStream domain. */
  #asker = "";
  #split: MeshError | undefined;
  #periodMs = PERIOD_MS;
  #loggedMs = -Infinity;
  #knownMs = -Infinity;

  constructor(context: DomainWatchContext) {
    this.#context = context;
    // Ignore these refusals: a process without the permission is not warned, but does no harm to the others.
    this.#ignoreRefusals = context.link.refusals.listen((to) => {
      if (to === this.#asker) return true; // answering other processes is optional
      if (to !== context.subjects.domain) return false;
      this.#periodMs = SELDOM_MS; // ask less often, because the server logs each refusal
      return true;
    });
  }

  /** The error if processes are known to store this mesh in another domain too, so that tasks would be executed twice. */
  get split(): MeshError | undefined {
    return this.#split;
  }

  /**
   * Checks for a split while the process joins. A process is let in if it has chosen its domain explicitly or finds others in its own
   * domain, because it then causes no new split.
   * @param joined resolves when the rest of joining is done
   * @returns the reason why the process must not join, or undefined
   */
  async objection(joined: Promise<unknown>): Promise<MeshError | undefined> {
    const { link } = this.#context;
    link.keeper = await this.#ownDomain();
    const found = new Set<string>();
    let joining = true;
    const asked = askDomains(link, this.#context.subjects, (domain) => {
      if (!joining) this.#found(domain);
      found.add(domain);
    });
    await joined;
    // Wait a little longer: the process's own domain is nearer and answers first, which says nothing about other domains.
    await settledWithin(asked, link.keeper ? PATIENCE_MS : 0);
    const [other] = found;
    const alone = link.keeper !== undefined && !found.has(link.keeper);
    if (other !== undefined && alone && link.domain === undefined) return this.#parted(other);
    this.#answer();
    for (const domain of found) this.#found(domain);
    joining = false;
    this.again();
    return undefined;
  }

  /** Called when this process has moved to another server, which may be beyond a leaf node. */
  moved(): void {
    const { link } = this.#context;
    link.keeper = link.domain;
    this.again();
  }

  /** Schedules the next check, because other processes may join. */
  again(inMs = this.#periodMs): void {
    clearTimeout(this.#timer);
    if (this.#closed) return;
    this.#timer = setTimeout(() => void this.#look(), inMs).unref();
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    this.#others?.unsubscribe();
    this.#ignoreRefusals();
  }

  async #look(): Promise<void> {
    const { link, subjects } = this.#context;
    if (link.keeper === undefined || nowMs() > this.#knownMs + SELDOM_MS) {
      const keeper = await this.#ownDomain();
      if (this.#closed) return;
      this.#knownMs = nowMs();
      if (keeper !== link.keeper) {
        link.keeper = keeper;
        this.#answer();
      }
    }
    let split = false;
    await askDomains(link, subjects, (domain) => {
      if (this.#found(domain)) split = true;
    });
    if (!split) this.#split = undefined;
    this.again();
  }

  /** Handles an answer from a domain. Returns true if it is not this process's own, which means that the mesh is split. */
  #found(domain: string): boolean {
    const { link, log, subjects } = this.#context;
    if (this.#closed || link.keeper === undefined || domain === link.keeper) return false;
    this.#split = splitBetween(subjects.mesh, link.keeper, domain);
    if (nowMs() < this.#loggedMs + SELDOM_MS) return true;
    this.#loggedMs = nowMs();
    log.error({ err: this.#split }, "the mesh is split");
    return true;
  }

  #answer(): void {
    const { link, subjects } = this.#context;
    this.#others?.unsubscribe();
    if (this.#closed || link.closed || link.refusals.role) return; // in a mesh with roles, only an admin may answer
    const { keeper } = link;
    if (keeper === undefined) return;
    const respond = (_data: Uint8Array, _subject: string, reply: string | undefined): void => {
      if (reply === undefined) return;
      this.#asker = reply;
      link.publish(reply, Buffer.from(keeper));
    };
    this.#others = link.subscribe(subjects.domain, respond, {
      queue: `domain-${keeper}`,
      onRefused: () => undefined,
    });
  }

  /** This process's JetStream domain. Undefined if the broker does not say, in which case confirmations from any domain count. */
  async #ownDomain(): Promise<string | undefined> {
    const { link } = this.#context;
    if (link.domain !== undefined) return link.domain;
    try {
      const answer = await link.connection.request(`${link.api}.INFO`, "", { timeout: ANSWER_MS });
      return answer.json<{ domain?: string }>().domain ?? "";
    } catch {
      return link.keeper;
    }
  }

  #parted(other: string): MeshError {
    const { mesh } = this.#context.subjects;
    const own = this.#context.link.keeper || "one without a name";
    const [kept, choice] =
      other === ""
        ? ["one without a name", "Give the server there a JetStream domain and choose it"]
        : [other, `Choose it with connect({ domain: "${other}" }) or PLEXUS_DOMAIN (--js-domain)`];
    return new MeshError(
      "INCOMPATIBLE_BROKER",
      `Mesh ${mesh} is kept in JetStream domain ${kept}; this process would keep it in ${own}, too, and tasks would be executed twice. ${choice}, or give this mesh another name.`,
    );
  }
}

/** Asks in which domains processes store a mesh, and calls `found` for each answer. Resolves when the time for answers is over. */
export async function askDomains(
  link: Link,
  subjects: Subjects,
  found: (domain: string) => void,
): Promise<void> {
  try {
    const options = { strategy: "timer" as const, maxWait: ANSWER_MS };
    const answers = await link.connection.requestMany(subjects.domain, "", options);
    for await (const answer of answers) if (answer.headers?.code !== 503) found(answer.string());
  } catch {
    // No process answered.
  }
}

function splitBetween(mesh: string, own: string, other: string): MeshError {
  const [one = "", two = ""] = [own, other].map((name) => name || "(no name)");
  const text = `Processes keep mesh ${mesh} in the JetStream domains ${one} and ${two}, and both would execute each task and grant each lock. Set PLEXUS_DOMAIN to the same domain for all of them, and restart those that keep it in the other one.`;
  return new MeshError("INCOMPATIBLE_BROKER", text);
}
