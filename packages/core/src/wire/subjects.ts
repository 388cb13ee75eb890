import { MeshError } from "../base/errors.ts";
import { token } from "../base/token.ts";

/** Builds the NATS subjects of one mesh, as the wire format defines them. Arguments must already be valid subject tokens. */
export interface Subjects {
  readonly mesh: string;
  /** The isolated agent or entity that these subjects belong to. Undefined for the subjects of the shared streams. */
  readonly owner: string | undefined;
  /** The prefix of the subjects of tasks and of entities' records. */
  readonly root: string;
  /** The subjects of an agent or entity that is isolated. */
  of(name: string): Subjects;
  /** The name of a stream of tasks or of entities. */
  stream(
    kind: "tasks" | "results" | "effects" | "dead" | "journal" | "commands" | "snapshots",
  ): string;
  /** The subject for calling any instance of an agent (queue group {@link RPC_QUEUE}). */
  rpc(agent: string, capability: string): string;
  /** The subject for calling one specific instance of an agent. */
  rpcInstance(agent: string, capability: string, instance: string): string;
  /** The subject for calling the owner of an entity's partition; `command` may be a wildcard. */
  rpcPartition(entity: string, command: string, partition: number): string;
  /** The subject under which the durable commands of an entity's partition are queued. */
  command(entity: string, partition: number): string;
  /** The subject on which the broker announces each durable command that it has stored. */
  commandStored(entity: string, partition: number): string;
  /** The recorded commands and events of an entity's key; `key` is one token, or a wildcard. */
  log(entity: string, partition: number, key: string): string;
  /** The recorded commands and events of all keys of an entity. */
  logOf(entity: string): string;
  /** The records of a journal; `key` is one token, or a wildcard. */
  journal(journal: string, key: string): string;
  /** The subject of the snapshots of an entity key's state. */
  snapshot(entity: string, partition: number, key: string): string;
  /** One part of a workspace file's content, which is addressed by its hash. */
  blob(hash: string, part: number): string;
  /** The subject of a topic's events; `topic` may hold several tokens or wildcards. */
  event(topic: string): string;
  /** Records of the durable topic's events that a named subscription has given up on; `topic` is one token. */
  skipped(topic: string, subscription: string): string;
  /** The record of an event id that a publisher has stated; `topic` is one token. */
  statedId(topic: string, hash: string): string;
  /** Control messages to one instance: cancel, credit, describe, ping. */
  control(instance: string): string;
  /** Asks an instance to drain. */
  drain(agent: string, instance: string): string;
  /** Asks an instance of an entity for the state of a key. */
  entityState(entity: string, instance: string): string;
  /** Prefix of the reply subjects of one client. */
  inbox(client: string): string;
  /** A queued or running task; `priority` is `retry` for a task that is due later. */
  task(agent: string, capability: string, priority: string, tenant: string, id: string): string;
  /** The recorded result of a task. */
  done(task: string): string;
  /** Marks a task of an isolated agent as canceled. It is separate because submitters may not write to {@link done}. */
  canceled(task: string): string;
  /** The subject for asking an isolated agent's hosts to create a task queue's consumer, because submitters may not create consumers. */
  lane(agent: string, lane: string): string;
  /** The flow control record of one key, which lists the tasks that hold a slot. */
  flow(agent: string, capability: string, key: string): string;
  /** The log of a listening capability's position in its topic; `topic` is one token. */
  position(agent: string, capability: string, topic: string): string;
  /** The subject of a dead letter: a task that has failed for good. */
  dead(agent: string, capability: string, task: string): string;
  /** The recorded value of one effect of a task. */
  effect(task: string, name: string): string;
  /** Events about the tasks that one client submitted. */
  taskEvents(client: string): string;
  /** Results of the tasks that one client submitted, on their way to the stream that records them. */
  taskResults(client: string): string;
  /** The broker's confirmation, to a client and a host, that the result which this host sent at `sentAt` is recorded. */
  recorded(client: string, host: string, task: string, sentAt: string): string;
  /** Asks every process about a task, or to stop working on it. */
  taskControl(verb: string): string;
  /** The subject on which the broker announces writes to a bucket; `key` is one token, or empty for the prefix of all keys. */
  bucket(bucket: string, key: string): string;
  /** The subject under which a shared state stores one part of its data. */
  state(state: string, part: string): string;
  /** The subject on which the broker announces the stored writes of a shared state. */
  stateStored(state: string, part: string): string;
  /** The subject on which a process announces that it manages the replicas of the mesh's streams. */
  readonly replicas: string;
  /** The subject on which a process asks whether others keep the mesh in a different JetStream domain. */
  readonly domain: string;
  /** The subject on which a process asks all others which work waits in their memory. */
  readonly waits: string;
  /** Messages among the replicas and clients of a replicated machine. */
  replication(machine: string, to: string, from: string): string;
  /** The subject on which an observer asks every process to mirror its messages, except events, to {@link copy}. */
  readonly onlookers: string;
  /** Where the copy of a message to `subject` goes while there is an observer. */
  copy(subject: string): string;
}

/** The queue group in which all instances of an agent share the calls addressed to none in particular. */
export const RPC_QUEUE = "rpc";
const OF = ".of.";

/**
 * Builds the subjects of mesh `name`. Throws `INVALID_CONTRACT` unless it is one token other than `_INBOX`.
 * @param inboxPrefix of this process's own inbox; one or more tokens outside the mesh
 */
export function createSubjects(name: string, inboxPrefix = `_INBOX.${name}`): Subjects {
  const mesh = token("Mesh name", name);
  if (mesh === "_INBOX") {
    throw new MeshError(
      "INVALID_CONTRACT",
      "A mesh called _INBOX would hear every mesh's answers. Choose another name.",
    );
  }
  const inboxes = inboxPrefix.split(".").map((part) => token("Inbox prefix", part));
  if (inboxes[0] === mesh) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `Inbox prefix "${inboxPrefix}" lies among the subjects of mesh ${mesh}. Choose another prefix, such as _INBOX_${mesh}.`,
    );
  }
  return subjectsOf(mesh, inboxPrefix, undefined);
}

/** Which agents and entities have their own streams and subjects: all, none, or all with exceptions. */
export type Isolation = boolean | { readonly except: readonly string[] };

/** True if the agent or entity of this name has streams and subjects of its own. */
export function isIsolated(isolation: Isolation, name: string): boolean {
  return typeof isolation === "boolean" ? isolation : !isolation.except.includes(name);
}

/** A subject as it would be without isolation: `plexus.of.risk.done.1` is `plexus.done.1`. */
export function sharedForm(subject: string): string {
  const dot = subject.indexOf(".");
  if (!subject.startsWith(OF, dot)) return subject;
  const rest = subject.indexOf(".", dot + OF.length);
  return rest < 0 ? subject : subject.slice(0, dot) + subject.slice(rest);
}

function subjectsOf(mesh: string, inboxPrefix: string, owner: string | undefined): Subjects {
  const root = owner === undefined ? mesh : `${mesh}${OF}${owner}`;
  return {
    mesh,
    owner,
    root,
    of: (name) => subjectsOf(mesh, inboxPrefix, name),
    stream: (kind) => (owner === undefined ? `${mesh}-${kind}` : `${mesh}-${kind}~${owner}`),
    rpc: (agent, capability) => `${mesh}.rpc.${agent}.${capability}`,
    rpcInstance: (agent, capability, instance) =>
      `${mesh}.rpc.${agent}.${capability}.i.${instance}`,
    rpcPartition: (entity, command, partition) => `${mesh}.rpc.${entity}.${command}.p.${partition}`,
    command: (entity, partition) => `${root}.cmd.${entity}.${partition}`,
    commandStored: (entity, partition) => `${root}.stored.cmd.${entity}.${partition}`,
    log: (entity, partition, key) => `${root}.log.${entity}.${partition}.${key}`,
    logOf: (entity) => `${root}.log.${entity}.*.*`,
    journal: (journal, key) => `${mesh}.journal.${journal}.${key}`,
    snapshot: (entity, partition, key) => `${root}.snap.${entity}.${partition}.${key}`,
    blob: (hash, part) => `${mesh}.blob.${hash}.${part}`,
    event: (topic) => `${mesh}.evt.${topic}`,
    skipped: (topic, subscription) => `${mesh}.skip.${topic}.${subscription}`,
    statedId: (topic, hash) => `${mesh}.id.${topic}.${hash}`,
    control: (instance) => `${mesh}.ctl.${instance}`,
    drain: (agent, instance) => `${mesh}.drain.${agent}.${instance}`,
    entityState: (entity, instance) => `${mesh}${OF}${entity}.ctl.state.${instance}`,
    inbox: (client) => `${inboxPrefix}.${client}`,
    task: (agent, capability, priority, tenant, id) =>
      `${root}.task.${agent}.${capability}.${priority}.${tenant}.${id}`,
    done: (task) => `${root}.done.${task}`,
    canceled: (task) => `${root}.canceled.${task}`,
    lane: (agent, lane) => `${root}.task.${agent}.lane.${lane}`,
    flow: (agent, capability, key) => `${root}.task.${agent}.${capability}.flow.${key}`,
    position: (agent, capability, topic) => `${root}.task.${agent}.${capability}.on.${topic}`,
    dead: (agent, capability, task) => `${root}.dead.${agent}.${capability}.${task}`,
    effect: (task, effect) => `${root}.effect.${task}.${effect}`,
    taskEvents: (client) => `${root}.ctl.tasks.${client}`,
    taskResults: (client) => `${root}.ctl.results.${client}`,
    recorded: (client, host, task, sentAt) =>
      `${root}.ctl.recorded.${client}.${host}.${task}.${sentAt}`,
    taskControl: (verb) => `${root}.ctl.task.${verb}`,
    bucket: (bucket, key) => `${mesh}.kv.${bucket}.${key}`,
    state: (state, part) => `${mesh}.state.${state}.${part}`,
    stateStored: (state, part) => `${mesh}.stored.state.${state}.${part}`,
    replicas: `${mesh}.ctl.replicas`,
    domain: `${mesh}.ctl.domain`,
    waits: `${mesh}.ctl.waits`,
    replication: (machine, to, from) => `${mesh}.pbft.${machine}.${to}.${from}`,
    onlookers: `${mesh}.tap`,
    copy: (subject) => `${mesh}.tap.${subject}`,
  };
}
