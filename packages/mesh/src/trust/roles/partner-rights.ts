import {
  ADMIN,
  allowedUntil,
  escapeKey,
  keyBucket,
  ruleOf,
  type Grant,
  type Protection,
} from "@plexus/core";
import {
  ALL_TASKS,
  onCancelRequest,
  requestCancel,
  type CancelHandler,
} from "../../runtime/halts/cancel-requests.ts";
import { PendingCancels } from "../../runtime/halts/pending-cancels.ts";
import { sessionOf } from "../../session-of.ts";
import { inDomain } from "../../transport/permissions/permissions.ts";
import { exampleOf, trySubjects } from "../../transport/diagnosis/permission-probe.ts";
import { AllowedSubjects } from "./allowed-subjects.ts";
import { permit } from "./rights.ts";

const SUBJECT_KINDS: Partial<Record<Grant["right"], string>> = { submits: "task", writes: "state" };

/** For each mesh, the agents and entities whose personal keys it is known to be allowed to read. If that changes, a read is refused. */
const withKeys = new WeakMap<object, Set<string>>();
const pendingCancels = new WeakMap<object, PendingCancels>();

/** @internal Tells an assistant's host how far it may use its partners, which are agents and entities given by name. */
export class PartnerRights {
  readonly #mesh: object;

  /** @param mesh the result of `connect()` */
  constructor(mesh: object) {
    this.#mesh = mesh;
  }

  /** The role of this process. Undefined if it has none, or is an admin. */
  get role(): string | undefined {
    return this.#runtime.link.refusals.role?.name;
  }

  /** Whether the agents that an assistant uses inherit its protection. False for an admin, and without an identity. */
  get hasTeamRules(): boolean {
    const { trust } = sessionOf(this.#mesh);
    return trust !== undefined && trust.principal.role !== ADMIN.name;
  }

  /** The protection that the messages and records of an agent or entity get on this mesh. */
  protectionOf(name: string): Protection {
    const { trust } = sessionOf(this.#mesh);
    return trust ? ruleOf(trust.directory, `agent:${name}`).protection : "none";
  }

  /** False if the key directory does not let this process's role send to `partner`. */
  maySend(partner: string): boolean {
    const [{ trust }, { role }] = [sessionOf(this.#mesh), this];
    if (!trust || role === undefined) return true;
    return allowedUntil(trust.directory, role, `agent:${partner}`, "write") === Infinity;
  }

  /** The roles that host `host`, and whether each may send to `partner`, according to the key directory. */
  hostRoles(host: string, partner: string): { role: string; maySend: boolean }[] {
    const directory = sessionOf(this.#mesh).trust?.directory;
    if (directory === undefined) return [];
    return Object.keys(directory.roles)
      .filter((role) => directory.roles[role]![`agent:${host}`] === "serve")
      .map((role) => ({
        role,
        maySend: allowedUntil(directory, role, `agent:${partner}`, "write") === Infinity,
      }));
  }

  /** Asks the broker, and returns the grants whose calls, commands, tasks or writes it refuses to this process's role. */
  async missing(grants: readonly Grant[]): Promise<Grant[]> {
    if (this.role === undefined) return [];
    const { subjects, isolated } = sessionOf(this.#mesh).requireOpen();
    const wanted = grants.map((grant) => {
      const allow = new AllowedSubjects(subjects.mesh, isolated, "");
      permit(allow, grant);
      const kind = SUBJECT_KINDS[grant.right] ?? "rpc";
      return [...allow.published].filter((one) => one.includes(`.${kind}.${grant.name}.`));
    });
    const refused = await this.#refused(wanted.flat());
    return grants.filter((_, at) => wanted[at]!.some((one) => refused.has(one)));
  }

  /** Asks the broker whether this process may read the personal keys of an agent or entity. */
  async mayUseKeys(name: string): Promise<boolean> {
    const known = withKeys.get(this.#mesh) ?? new Set<string>();
    if (known.has(name)) return true;
    const { link, subjects } = this.#runtime;
    const read = `$JS.API.STREAM.MSG.GET.KV_${subjects.mesh}-${keyBucket("agent", name)}`;
    if ((await this.#refused([inDomain(read, link.domain)])).size > 0) return false;
    if (link.connected) withKeys.set(this.#mesh, known.add(name));
    return true;
  }

  /** Makes the key of a thread that is to be encrypted although its contract is not forgettable. Rejects with `FORGOTTEN`. */
  async makeKey(entity: string, thread: string): Promise<void> {
    const { personalKeys } = this.#runtime;
    const place = [keyBucket("agent", entity), escapeKey(thread)] as const;
    if (!(await personalKeys.reread(...place))) await personalKeys.ensure(...place);
  }

  /** Keeps prompts out of the log of model calls from now on, as the use of a forgettable contract does. */
  noteForgettable(): void {
    sessionOf(this.#mesh).usesForgettable = true;
  }

  /** Asks the hosts of an agent that this role does not reach to end work which they do on its behalf. */
  async requestCancel(agent: string, work: unknown): Promise<void> {
    return requestCancel(this.#runtime, agent, work);
  }

  /** Like {@link requestCancel} for a task. A host that is absent now gets the request before it begins that task. */
  async cancelTask(agent: string, idOrLabel: string): Promise<void> {
    const runtime = this.#runtime;
    if (!pendingCancels.has(runtime))
      pendingCancels.set(runtime, new PendingCancels(runtime, sessionOf(this.#mesh).leases.store));
    await pendingCancels.get(runtime)!.request(agent, idOrLabel);
  }

  /** Asks all hosts to end the work that carries a label. There may be none, so this never rejects. */
  async cancelLabeled(label: string): Promise<void> {
    await Promise.allSettled([this.requestCancel(label, label), this.cancelTask(ALL_TASKS, label)]);
  }

  /** Takes such requests for an entity that this process hosts, or for a label. */
  onCancelRequest(entity: string, handler: CancelHandler): Disposable | undefined {
    return onCancelRequest(this.#runtime, entity, handler);
  }

  get #runtime() {
    return sessionOf(this.#mesh).requireOpen();
  }

  async #refused(publish: readonly string[]): Promise<ReadonlySet<string>> {
    const { link, subjects } = this.#runtime;
    const probe = () => trySubjects(link, subjects.mesh, [{ publish, subscribe: [] }]);
    try {
      return (await link.refusals.trying(publish.map(exampleOf), probe)).publish;
    } catch {
      return new Set(); // the broker is unreachable, and the operation itself will wait for the broker
    }
  }
}
