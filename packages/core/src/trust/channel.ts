import { ruleOf, type KeyDirectory, type ProtectionRule } from "./directory.ts";
import { MESH_SCOPE, OTHER_TOPICS, covers, topicTokens, type ScopeAccess } from "./scope.ts";

/** The kind of messages that a subject carries, and how they are protected. */
export interface Channel {
  /** A `copy` is a message mirrored for `plexus tail`. A `record` is stored data that is not a frame of envelopes. */
  readonly kind: "request" | "answer" | "event" | "task" | "command" | "record" | "copy";
  readonly scope: string;
  /** The access level (read, write or serve) that a sender needs for the contract that the subject belongs to. */
  readonly access: ScopeAccess;
  /** The subject that signatures cover. It stays the same when the broker itself moves a message to another subject. */
  readonly address: string;
  readonly rule: ProtectionRule;
}

type Use = readonly [kind: Channel["kind"], scope: string, access: ScopeAccess];

/** The bucket that distributes keyrings. Its name is not a valid token, so no user's bucket can have it. */
export const TRUST_BUCKET = "+trust";
/** The bucket of schedules. Each key begins with an agent's name, and has that agent's protection. */
export const SCHEDULE_BUCKET = "+schedules";
/** Buckets whose values are never signed or encrypted. They only say which process runs where, and the broker controls that anyway. */
const PLAIN_BUCKETS = new Set(["registry", "leases", "locks", TRUST_BUCKET]);
const PLAIN_CONTROL = new Set(["replicas", "domain", "recorded", "waits"]);
const BUCKET = /^(?:\$JS\.[^.]+\.API\.)?(\$KV\.([^.]+)\..+)$/;
const MARK = "^";
const PRIORITY = -3; // the index of the priority token in a task's subject, which the broker changes when the task is due

/** Adds a contract's scope to a reply subject, so that the host knows with which keys to protect its answer. */
export function scopedReply(reply: string, scope: string): string {
  return reply + MARK + scope;
}

export function replyScope(reply: string): string | undefined {
  const at = reply.indexOf(MARK);
  return at < 0 ? undefined : reply.slice(at + 1);
}

/** Determines the message kind, scope and protection of each subject, according to one version of a key directory. */
export class Channels {
  readonly #directory: KeyDirectory;
  readonly #prefix: string;
  /** The scopes of topics with their patterns, narrowest first. */
  readonly #topics: readonly (readonly [scope: string, tokens: string[]])[];

  constructor(directory: KeyDirectory) {
    this.#directory = directory;
    this.#prefix = `${directory.mesh}.`;
    this.#topics = Object.keys(directory.rules)
      .map((scope) => [scope, topicTokens(scope) ?? []] as const)
      .filter(([, tokens]) => tokens.length > 0)
      .toSorted(([a], [b]) => a.split("*").length - b.split("*").length);
  }

  /** True for a subject that can only be a process's inbox. */
  isInbox(subject: string): boolean {
    return !subject.startsWith("$") && !subject.startsWith(this.#prefix);
  }

  /** Returns how a subject's messages are protected, or undefined if they are never signed or encrypted. */
  of(subject: string): Channel | undefined {
    if (subject.startsWith("$")) return this.#ofBucket(subject);
    if (this.isInbox(subject)) {
      const scope = replyScope(subject);
      return scope === undefined ? undefined : this.#channel(["answer", scope, "serve"], subject);
    }
    const all = subject.split(".");
    const isolated = all[1] === "of";
    const tokens = all.slice(isolated ? 3 : 1);
    const use = this.#use(tokens, isolated ? `agent:${all[2]}` : undefined);
    return (
      use && this.#channel(use, use[0] === "task" ? all.with(PRIORITY, "*").join(".") : subject)
    );
  }

  /** Maps the subject on which the broker announces a stored message to the subject that it is stored under. Otherwise undefined. */
  originOf(subject: string): string | undefined {
    if (!subject.startsWith(this.#prefix)) return undefined;
    const rest = subject.slice(this.#prefix.length);
    if (rest.startsWith("kv.")) return `$KV.${this.#directory.mesh}-${rest.slice(3)}`;
    const origin = rest.replace(/^(of\.[^.]+\.)?stored\./, "$1");
    return origin === rest ? undefined : this.#prefix + origin;
  }

  /**
   * True if this subject's messages may be protected with the keys of scope `sealedIn`. A topic's scope changes when a role first names it.
   */
  admits({ kind, scope, address }: Channel, sealedIn: string): boolean {
    if (sealedIn === scope) return true;
    if (kind !== "event") return false;
    return sealedIn === OTHER_TOPICS || covers(topicTokens(sealedIn), address.split(".").slice(2));
  }

  #use([first, ...rest]: readonly string[], owner: string | undefined): Use | undefined {
    const [name = ""] = rest;
    const agent = owner ?? `agent:${name}`;
    switch (first) {
      case "rpc":
        return ["request", agent, "write"];
      case "drain":
        return ["request", agent, "serve"];
      case "ctl":
        if (rest[1] === "p" && rest.length === 3) return ["request", agent, "read"];
        if (PLAIN_CONTROL.has(name)) return undefined;
        if (name === "results") return ["answer", owner ?? MESH_SCOPE, "serve"];
        if (owner && name === "tasks") return ["request", owner, "serve"]; // needs a host's rights, as it may hold a task's result
        if (owner && name === "task" && rest[1] !== "find") return ["request", owner, "write"];
        return ["request", owner ?? MESH_SCOPE, "read"];
      case "evt":
        return ["event", this.#topic(rest) ?? OTHER_TOPICS, "write"];
      case "skip": {
        const topic = name.replaceAll(/\{[^}]*\}/g, "*").split("+");
        return [
          "record",
          this.#topic(topic) ?? this.#topic([...topic, "*"]) ?? OTHER_TOPICS,
          "read",
        ];
      }
      case "task":
        return rest.length < 5 ? undefined : ["task", agent, "write"];
      case "cmd":
        return ["command", agent, "write"];
      case "canceled":
        return ["record", owner ?? MESH_SCOPE, "write"];
      case "done":
      case "effect":
        return ["record", owner ?? MESH_SCOPE, "serve"];
      case "dead":
      case "log":
      case "snap":
        return ["record", agent, "serve"];
      case "ballot":
        return ["record", `decision:${name}`, rest[1] === "b" ? "write" : "serve"];
      case "blob":
        return ["record", "agent:workspace", "write"];
      case "journal":
      case "state":
        return ["record", `${first}:${name}`, "write"];
      case "pbft":
        return undefined; // PBFT signs with its group's own keys, as the members share no authority
      case "tap": {
        const copied = rest[1] === "tap" ? undefined : this.of(rest.join("."));
        return copied && ["copy", copied.scope, copied.access];
      }
      default:
        return undefined;
    }
  }

  #topic(tokens: readonly string[]): string | undefined {
    return this.#topics.find(([, pattern]) => covers(pattern, tokens))?.[0];
  }

  #ofBucket(subject: string): Channel | undefined {
    const [, address, bucket = ""] = BUCKET.exec(subject) ?? [];
    const name = bucket.slice(this.#prefix.length);
    if (address === undefined || PLAIN_BUCKETS.has(name)) return undefined;
    if (name === SCHEDULE_BUCKET)
      return this.#channel(["record", `agent:${address.split(".")[2]}`, "write"], address);
    // The keys of a forgettable contract are protected as the contract is.
    const [, kind = "bucket", owner = name] = /^keys~(\w+)~(.+)$/.exec(name) ?? [];
    return this.#channel(["record", `${kind}:${owner}`, "write"], address);
  }

  #channel([kind, scope, access]: Use, address: string): Channel {
    return { kind, scope, access, address, rule: ruleOf(this.#directory, scope) };
  }
}
