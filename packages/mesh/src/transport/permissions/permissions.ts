import { MODEL_BUCKETS, SCHEDULE_BUCKET } from "@plexus/core";

/** The subjects that a broker user needs for one use of the mesh, such as hosting agents. In a diagnosis, those that the user lacks. */
export interface Permission {
  /** The activity as a verb phrase, such as `host agents`. */
  readonly activity: Activity;
  /** Subjects on which to publish, and to which to subscribe. */
  readonly publish: readonly string[];
  readonly subscribe: readonly string[];
}

/** Selects the mesh, and the agent, topic or other contract, for which permissions are listed. */
export interface PermissionScope {
  /** Default `plexus`. */
  readonly mesh?: string | undefined;
  /** The name of an agent, entity, topic, journal, state or bucket. Default: any. */
  readonly name?: string | undefined;
  /** Default `_INBOX.<mesh>`, which all processes of a mesh share. */
  readonly inboxPrefix?: string | undefined;
  /** The JetStream domain that keeps the mesh. Default: that of the server. */
  readonly domain?: string | undefined;
}

/**
 * A stream's acknowledgments with `js_ack_fc_v2`, the default from nats-server 2.16, which puts a
 * domain and an account before the stream. The pattern needs ten tokens or more. A shorter one
 * would match the nine tokens of the earlier form, and so let its holder acknowledge in any stream.
 */
export function acknowledgmentsV2(stream: string): string {
  return `$JS.ACK.*.*.${stream}.*.*.*.*.>`;
}

/** A stream's answers to flow control with `js_ack_fc_v2`. The earlier form has five tokens. */
export function flowControlV2(stream: string): string {
  return `$JS.FC.*.*.${stream}.>`;
}

const INFO = "$JS.API.STREAM.INFO";
const READ = "$JS.API.STREAM.MSG.GET";
const SCAN = "$JS.API.DIRECT.GET";
const consume = (stream: string): string[] => [
  `$JS.API.CONSUMER.CREATE.${stream}.>`,
  `$JS.API.CONSUMER.MSG.NEXT.${stream}.>`,
  `$JS.API.CONSUMER.DELETE.${stream}.>`,
];
const TASKS = ["tasks", "results", "effects", "dead"].map((part) => `${INFO}.{mesh}-${part}`);
const ENTITIES = ["journal", "commands", "snapshots"].map((part) => `${INFO}.{mesh}-${part}`);
const LEASES = [`${INFO}.KV_{mesh}-leases`, `${READ}.KV_{mesh}-leases`, "$KV.{mesh}-leases.>"];
const CALL = ["{mesh}.rpc.{name}.>", "{mesh}.ctl.>"];
const ANSWER = [
  "$JS.API.STREAM.CREATE.KV_{mesh}-registry", // the broker loses the registry when it restarts
  "$KV.{mesh}-registry.>",
  "_INBOX.{mesh}.>",
];

const READ_STATE = [
  ...[INFO, READ, SCAN].map((request) => `${request}.{mesh}-state-{name}`),
  "{mesh}.state.{name}.b", // the barrier of strong reads
];

const useBucket = (name: string): string[] => [
  `${INFO}.KV_{mesh}-${name}`,
  `${READ}.KV_{mesh}-${name}`,
  `$KV.{mesh}-${name}.>`,
];
const HALT = [
  "$KV.{mesh}-registry.halts",
  ...["KV_{mesh}-leases", "{mesh}-tasks"].map((stream) => `${READ}.${stream}`),
  "$KV.{mesh}-leases.halts",
  "{mesh}.task.halts",
  "$JS.API.STREAM.PURGE.{mesh}-tasks",
];

const TABLE = {
  join: {
    publish: [
      "$JS.API.INFO",
      `${INFO}.KV_{mesh}-registry`,
      "$JS.API.CONSUMER.CREATE.KV_{mesh}-registry.>",
    ],
    subscribe: ["{inbox}.>"],
  },
  "call agents": { publish: CALL, subscribe: [] },
  "host agents": { publish: ANSWER, subscribe: CALL },
  "publish events": { publish: ["{mesh}.evt.{name}"], subscribe: [] },
  "subscribe to events": { publish: [], subscribe: ["{mesh}.evt.{name}"] },
  "submit tasks": {
    publish: [
      "{mesh}.task.{name}.>",
      ...TASKS,
      "{mesh}.done.>",
      "{mesh}.ctl.>",
      "$JS.API.CONSUMER.CREATE.{mesh}-tasks.>",
      "$JS.API.STREAM.PURGE.{mesh}-tasks",
      `${READ}.{mesh}-tasks`,
      `${READ}.{mesh}-results`,
    ],
    subscribe: ["{mesh}.ctl.>"],
  },
  "work on tasks": {
    publish: [
      ...ANSWER,
      ...TASKS,
      ...consume("{mesh}-tasks"),
      "$JS.API.CONSUMER.NAMES.{mesh}-tasks",
      "$JS.API.CONSUMER.INFO.{mesh}-tasks.>",
      "$JS.API.STREAM.PURGE.{mesh}-tasks",
      ...["tasks", "results", "effects", "dead"].map((part) => `${READ}.{mesh}-${part}`),
      "$JS.ACK.{mesh}-tasks.>",
      acknowledgmentsV2("{mesh}-tasks"),
      "{mesh}.task.{name}.>",
      "{mesh}.done.>",
      "{mesh}.effect.>",
      "{mesh}.dead.{name}.>",
      "{mesh}.ctl.>",
    ],
    subscribe: CALL,
  },
  "use large values in tasks": {
    publish: [
      ...[INFO, READ, SCAN, "$JS.API.STREAM.PURGE"].map((verb) => `${verb}.OBJ_{mesh}-values`),
      "$O.{mesh}-values.>",
    ],
    subscribe: [],
  },
  "publish durable events": {
    publish: [`${INFO}.{mesh}-evt-{name}`, "{mesh}.evt.{name}"],
    subscribe: [],
  },
  "follow durable events": {
    publish: [
      `${INFO}.{mesh}-evt-{name}`,
      ...consume("{mesh}-evt-{name}"),
      "$JS.API.CONSUMER.INFO.{mesh}-evt-{name}.>",
      "$JS.ACK.{mesh}-evt-{name}.>",
      acknowledgmentsV2("{mesh}-evt-{name}"),
      "{mesh}.skip.{name}.>",
    ],
    subscribe: [],
  },
  "read last events": {
    publish: [`${INFO}.{mesh}-evt-{name}`, `${READ}.{mesh}-evt-{name}`],
    subscribe: [],
  },
  "take leases": { publish: LEASES, subscribe: ["{mesh}.lease.>"] },
  "take locks": {
    publish: [
      ...LEASES,
      "$JS.API.STREAM.CREATE.KV_{mesh}-locks", // the broker loses this bucket when it restarts
      `${INFO}.KV_{mesh}-locks`,
      `${READ}.KV_{mesh}-locks`,
      "$KV.{mesh}-locks.>",
    ],
    subscribe: ["{mesh}.lease.>", "{mesh}.kv.locks.>"],
  },
  "use buckets": {
    publish: useBucket("{name}"),
    subscribe: ["{mesh}.kv.{name}.>"],
  },
  "use shared state": {
    publish: [...READ_STATE, "{mesh}.state.{name}.>"],
    subscribe: ["{mesh}.stored.state.{name}.>"],
  },
  "read shared state": {
    publish: READ_STATE,
    subscribe: ["{mesh}.stored.state.{name}.>"],
  },
  "use journals": {
    publish: [
      `${INFO}.{mesh}-journal+{name}`,
      `${READ}.{mesh}-journal+{name}`,
      `${SCAN}.{mesh}-journal+{name}`,
      ...consume("{mesh}-journal+{name}"),
      "{mesh}.journal.{name}.>",
    ],
    subscribe: [],
  },
  "follow journals by name": {
    publish: [
      ...LEASES,
      `${INFO}.KV_{mesh}-journals`,
      `${READ}.KV_{mesh}-journals`,
      "$KV.{mesh}-journals.>",
    ],
    subscribe: ["{mesh}.lease.>"],
  },
  "send durable commands": {
    publish: [...ENTITIES, "{mesh}.cmd.{name}.>", ...CALL],
    subscribe: [],
  },
  "host workflows and entities": {
    publish: [
      ...ANSWER,
      ...ENTITIES,
      ...LEASES,
      ...["journal", "commands", "snapshots"].flatMap((part) => [
        `${READ}.{mesh}-${part}`,
        `${SCAN}.{mesh}-${part}`,
      ]),
      "$JS.API.STREAM.PURGE.{mesh}-commands",
      "{mesh}.log.{name}.>",
      "{mesh}.snap.{name}.>",
      "{mesh}.cmd.{name}.>",
      ...CALL,
    ],
    subscribe: [...CALL, "{mesh}.lease.>", "{mesh}.stored.cmd.{name}.>"],
  },
  "edit workspaces": {
    publish: [
      `${INFO}.{mesh}-blobs`,
      `${SCAN}.{mesh}-blobs`,
      "{mesh}.blob.>",
      "{mesh}.rpc.workspace.>",
      "{mesh}.ctl.>",
    ],
    subscribe: [],
  },
  "halt agents": {
    publish: HALT,
    subscribe: [],
  },
  "set and fire schedules": {
    publish: [...useBucket(SCHEDULE_BUCKET), ...LEASES, ...HALT], // the record of halts says which agents have schedules
    subscribe: [`{mesh}.kv.${SCHEDULE_BUCKET}.>`, "{mesh}.lease.>"],
  },
  "use models": {
    publish: MODEL_BUCKETS.flatMap(({ name }) => useBucket(name)),
    subscribe: MODEL_BUCKETS.map(({ name }) => `{mesh}.kv.${name}.>`),
  },
  "list tasks": {
    publish: [
      ...TASKS,
      ...["tasks", "results", "dead"].flatMap((part) => [
        `${READ}.{mesh}-${part}`,
        `${SCAN}.{mesh}-${part}`,
      ]),
      "{mesh}.ctl.>",
    ],
    subscribe: ["{mesh}.ctl.>"],
  },
  "list topics and journals": {
    publish: [
      "$JS.API.STREAM.LIST",
      `${INFO}.{mesh}-evt-{name}`,
      "$JS.API.CONSUMER.LIST.{mesh}-evt-{name}",
    ],
    subscribe: [],
  },
  "show messages": { publish: ["{mesh}.tap"], subscribe: ["{mesh}.tap.>", "{mesh}.evt.>"] },
  "be seen by tools": {
    publish: ["{mesh}.tap.>", "_INBOX.{mesh}.*.waits", "_INBOX.{mesh}.*.*.waits"],
    subscribe: ["{mesh}.tap", "{mesh}.ctl.waits", "$SRV.>"],
  },
  "make streams": { publish: ["$JS.API.STREAM.CREATE.*"], subscribe: [] },
};

/** Rewrites a subject for a process that has chosen a JetStream domain; see `Link.toBucket`. */
export function inDomain(subject: string, domain: string | undefined): string {
  if (domain === undefined) return subject;
  return subject.replace(/^\$JS\.API\.|^(?=\$KV\.)/, () => `$JS.${domain}.API.`);
}

/** The uses of a mesh that broker permissions can allow separately, such as `join` or `host agents`. */
export type Activity = keyof typeof TABLE;

/**
 * Lists, for each activity of a process, the subjects on which its user must be allowed to publish and subscribe. Every process
 * also needs those of the activity `join`. The lists assume that the streams exist.
 */
export function permissionTable(scope: PermissionScope = {}): readonly Permission[] {
  const { mesh = "plexus", name = "*", inboxPrefix = `_INBOX.${mesh}`, domain } = scope;
  const values: Readonly<Record<string, string>> = { mesh, name, inbox: inboxPrefix };
  const fill = (pattern: string): string =>
    inDomain(pattern, domain)
      .replaceAll(/\{(\w+)\}/g, (_, key: string) => values[key]!)
      .replaceAll(/[^.]+\*/g, "*") // a wildcard stands for whole tokens
      .replace(/(?<!\*\.\*)\.\*\.>$/, ".>") // a run of wildcards counts tokens, so it stays
      .replace(/\.evt\.\*$/, ".evt.>"); // a topic's name may span several subject tokens
  const all = Object.entries(TABLE) as [Activity, (typeof TABLE)[Activity]][];
  return all.map(([activity, { publish, subscribe }]) => ({
    activity,
    publish: [...new Set(publish.map(fill))],
    subscribe: [...new Set(subscribe.map(fill))],
  }));
}
