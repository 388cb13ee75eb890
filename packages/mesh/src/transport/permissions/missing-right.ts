import {
  GRAPH_PREFIX,
  GRAPH_STREAMS,
  MODEL_BUCKETS,
  RIGHTS,
  SCHEDULE_BUCKET,
  Workspaces,
  assistantOf,
  lineOf,
  unescapeKey,
  type Grant,
  type Operation,
  type Right,
} from "@plexus/core";

/** The right that a role lacks, as far as a refused subject shows it. */
export interface MissingRight {
  /** Alternative role lines that would grant the right, narrowest first. */
  readonly lines: readonly string[];
  /** The words that follow "may not" in the error, if they say more than the subject's default description. */
  readonly meaning?: string;
}

/** The commands that change nothing in a workspace. */
export const WORKSPACE_QUERIES = ["stat", "list", "conflicts", "conflict"];

// Placeholders for errors about shared streams and subjects, which do not name their agent or entity.
const AGENT = "<the agent>";
const ENTITY = "<the entity>";

/** The right that a mesh subject needs. @param tokens the subject's tokens after the mesh's name */
export function rightToSubject(
  publishing: boolean,
  tokens: readonly string[],
  owner = AGENT,
): MissingRight | undefined {
  const [kind, name = "", part = "", next] = tokens;
  switch (kind) {
    case "of":
      return rightToSubject(publishing, tokens.slice(2), name);
    case "rpc":
      if (!publishing) return to(name, "hosts");
      if (name === Workspaces.name && WORKSPACE_QUERIES.includes(part))
        return meant("use workspaces", to(name, "reads", "writes"));
      return next === "p" ? toCommand(name) : to(name, "calls");
    case "cmd":
      return toCommand(name);
    case "task":
      return name === "halts" ? toOperate("halt") : to(name, "submits");
    case "canceled":
    case "done":
      return to(owner, "submits");
    case "effect":
      return to(owner, "hosts");
    case "dead":
      return to(name, "deadLetters");
    case "log":
    case "snap":
      return to(name, publishing ? "hosts" : "reads");
    case "drain":
      return to(name, publishing ? "drains" : "hosts");
    case "evt":
      return toTopic(publishing, tokens.slice(1).join("."));
    case "journal":
    case "state":
      return named(kind, name, kind === "state" && part === "b" ? "reads" : "writes");
    case "stored":
      return name === "state" ? named("state", part, "reads") : to(part, "hosts");
    case "pbft":
      return meant(`take part in machine ${name}`, named("machine", name, "replicates"));
    case "ballot":
      return named("decision", name, part === "b" ? "votes" : "decides");
    case "blob":
      return to(Workspaces.name, "writes");
    case "kv":
      return toBucket(name, "reads");
    case "lease":
      return toLease(tokens.slice(1));
    case "tap":
      return meant("see the messages of others", toOperate("tail"));
    case "ctl":
      if (name === "state") return meant(`read the state of ${owner}`, to(owner, "reads"));
      if (part === "") return publishing ? undefined : to(owner, "hosts");
      return part === "p" ? toCommand(name) : to(owner, "submits");
    default:
      return undefined;
  }
}

/** The right to write a key. @param bucket without the mesh's name */
export function rightToKey(bucket: string, key: readonly string[]): MissingRight | undefined {
  const [first = ""] = key;
  if (bucket === SCHEDULE_BUCKET)
    return meant(`change schedules of ${first}`, to(first, "schedules"));
  if (bucket === "budgets") {
    const [budget = ""] = (unescapeKey(first) ?? "<its name>").split("~");
    const lines = [
      ...toBucket(bucket, "writes")!.lines,
      `models: { budgets: [${JSON.stringify(budget)}] }`,
    ];
    return { lines, meaning: `spend from or change budget ${budget}` };
  }
  if (bucket === "registry") return first === "halts" ? toOperate("halt") : to(first, "hosts");
  return bucket === "leases" || bucket === "journals" ? toLease(key) : toBucket(bucket, "writes");
}

/** The right that an API request about a stream needs. @param stream without `KV_` and the mesh's name */
export function rightToStream(
  verb: string,
  stream: string,
  bucket: boolean,
): MissingRight | undefined {
  // Writers request a stream's info first, just as readers do.
  const looking = verb === "STREAM.INFO";
  const rights: Right[] = looking ? ["reads", "writes"] : ["reads"];
  if (bucket) return toBucket(stream, ...rights);
  const [, kind, name = ""] = /^(evt-|state-|journal\+)(.+)$/.exec(stream) ?? [];
  if (kind === "evt-") {
    const topic = name.replaceAll("+", ".");
    if (!looking) return meant(`read topic ${topic}`, named("topic", topic, "subscribes"));
    return meant(`use topic ${topic}`, named("topic", topic, "subscribes", "publishes"));
  }
  if (kind === "state-") return meant(`use state ${name}`, named("state", name, "reads", "writes"));
  if (kind === undefined) return toOwnStream(verb, stream);
  if (verb === "STREAM.PURGE")
    return meant(`compact journal ${name}`, named("journal", name, "compacts"));
  return meant(`use journal ${name}`, named("journal", name, ...rights));
}

/** The right that an API request about a bucket of large values needs. */
export function rightToValues(verb: string): MissingRight {
  if (verb === "STREAM.PURGE") return meant("delete large values", to(AGENT, "submits"));
  return meant("read large values", to(AGENT, "reads", "submits"));
}

export function toOperate(operation: Operation): MissingRight {
  return named("operation", operation, "operates");
}

function toOwnStream(verb: string, stream: string): MissingRight | undefined {
  const [part, owner] = stream.split("~");
  const of = owner === undefined ? "" : ` of ${owner}`;
  switch (part) {
    case "ballots": {
      const { lines } = named("decision", "<the topic>", "decides", "votes");
      const reading = toOperate("decisions").lines;
      return {
        lines: verb === "STREAM.INFO" ? [...reading, ...lines] : reading,
        meaning: "use decisions",
      };
    }
    case "tasks":
    case "results":
    case "effects":
    case "dead":
      if (verb === "CONSUMER.MSG") return to(owner ?? AGENT, "hosts");
      if (part === "effects" && verb !== "STREAM.INFO")
        return meant(
          `read the effects of tasks${of}, as only hosts may`,
          to(owner ?? AGENT, "hosts"),
        );
      if (
        part === "dead" ? verb !== "STREAM.INFO" : part === "results" && verb === "STREAM.PURGE"
      ) {
        return meant(`handle dead letters${of}`, to(owner ?? AGENT, "deadLetters"));
      }
      return meant(`submit or read tasks${of}`, to(owner ?? AGENT, "submits"));
    case "journal":
    case "commands":
    case "snapshots": {
      const { lines } = to(owner ?? ENTITY, "reads");
      if (verb !== "STREAM.INFO") return { lines, meaning: `read the records${of}` };
      return {
        lines: [...lines, ...toCommand(owner ?? ENTITY).lines],
        meaning: `use the records${of}`,
      };
    }
    case "blobs":
      return meant("use workspaces", to(Workspaces.name, "reads", "writes"));
    case "audit":
      return meant("read the audit trail", toOperate("audit"));
    default:
      return undefined;
  }
}

function toTopic(publishing: boolean, topic: string): MissingRight {
  if (topic === ">") return meant("see the messages of others", toOperate("tail"));
  if (topic.startsWith(GRAPH_STREAMS.slice(0, -1)))
    return to("<the graph>", publishing ? "hosts" : "runs");
  const plain = named("topic", topic, publishing ? "publishes" : "subscribes");
  return orOfAssistant(topic.split(".")[0]!, [publishing ? "hosts" : "runs"], plain);
}

function toBucket(name: string, ...rights: Right[]): MissingRight | undefined {
  if (name.startsWith("keys~")) {
    const owner = name.split("~")[2];
    const lines = [`${owner}, declared with forgettable: true`];
    return { lines, meaning: `use the keys of ${owner} (only an admin destroys them)` };
  }
  if (name === SCHEDULE_BUCKET) return meant("use schedules", to(AGENT, "schedules"));
  if (name === "locks") return meant("take locks", named("lock", "<its name>", "locks"));
  if (name === "journals") return to("<the journal or entity>", "reads");
  if (name === "+traces") {
    const lines = [...toOperate("traces").lines, ...toOperate("record-traces").lines];
    return { lines, meaning: "read or record traces" };
  }
  if (name === "+questions") return meant("use the inbox", toOperate("questions"));
  if (name === "+tokens") {
    const lines = rights.flatMap(
      (right) => toOperate(right === "reads" ? "verify-tokens" : "tokens").lines,
    );
    return {
      lines,
      meaning: rights.includes("reads") ? "use session tokens" : "issue or revoke session tokens",
    };
  }
  if (name === "registry" || name === "leases" || name.startsWith("+")) return undefined;
  const meaning = `${rights.includes("reads") ? "use" : "write to"} bucket ${name}`;
  const { lines } = named("bucket", name, ...rights);
  const ofModels = MODEL_BUCKETS.some((one) => one.name === name);
  return { meaning, lines: ofModels ? ["models: true", ...lines] : lines };
}

/** The right that a key of the lease bucket needs. A follower's position has the same key as its lease. */
function toLease([first = "", second]: readonly string[]): MissingRight {
  if (first === "halts") return toOperate("halt");
  if (second !== undefined && first === "shards") return to(second, "hosts");
  const key = unescapeKey(second ?? first) ?? "<its name>";
  if (second !== undefined)
    return meant(`take lock ${JSON.stringify(key)}`, named("lock", key, "locks"));
  const [, what, name, follower] = /^([fpcb])\.[je]\.([\w-]+)(?:\.([\w-]+))?$/.exec(key) ?? [];
  if (name === undefined)
    return meant(`take lease ${JSON.stringify(key)}`, named("lease", key, "leases"));
  if (what === "b" || follower === undefined)
    return meant(`compact journal ${name}`, named("journal", name, "compacts"));
  const line = lineOf({ right: "follows", kind: "journal", name, follower });
  return { lines: [line], meaning: `follow ${name} as ${follower}` };
}

function toCommand(name: string): MissingRight {
  if (name === Workspaces.name) return to(name, "writes");
  return to(name, name.startsWith(GRAPH_PREFIX) ? "runs" : "commands");
}

/** Builds the role entries to suggest in an error, which would grant these rights to an agent, entity, graph or workspace. */
function to(name: string, ...rights: Right[]): MissingRight {
  if (name === Workspaces.name) return named("workspaces", name, ...rights);
  const plain = named(name.startsWith(GRAPH_PREFIX) ? "graph" : "agent", name, ...rights);
  return orOfAssistant(name, rights, plain);
}

/** Adds the role lines for an assistant, because a subject cannot distinguish one from a contract that is named like one. */
function orOfAssistant(name: string, rights: readonly Right[], plain: MissingRight): MissingRight {
  if (assistantOf(name) === undefined) return plain;
  const fitting = rights
    .map((right) => (right === "commands" ? "runs" : right))
    .filter((right) => RIGHTS[right].some((kind) => kind === "assistant"));
  return { lines: [...named("assistant", name, ...fitting).lines, ...plain.lines] };
}

function named(kind: Grant["kind"], name: string, ...rights: Right[]): MissingRight {
  return { lines: rights.map((right) => lineOf({ right, kind, name })) };
}

function meant(meaning: string, { lines }: MissingRight): MissingRight {
  return { lines, meaning };
}
