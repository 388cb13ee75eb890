import {
  GRAPH_STREAMS,
  OBSERVED_BUCKETS,
  SCHEDULES_OF,
  SCHEDULE_BUCKET,
  brokerSubject,
  budgetKeys,
  escapeKey,
  failedWorkRecords,
  keyBucket,
  subscriptionRecords,
  type Grant,
  type Operation,
  type Right,
} from "@plexus/core";
import { WORKSPACE_QUERIES } from "../../transport/permissions/missing-right.ts";
import { flowControlV2 } from "../../transport/permissions/permissions.ts";
import type { AllowedSubjects } from "./allowed-subjects.ts";

type Rule = (allow: AllowedSubjects, grant: Grant) => void;

/** Allows the subjects that every process needs: its inbox, the registry, the key directory and its part of the audit trail. */
export function join(allow: AllowedSubjects, principal: string): void {
  const { mesh } = allow;
  const registry = `KV_${mesh}-registry`;
  allow.subscribe(`_INBOX.${mesh}.${principal}.>`, `${mesh}.tap`);
  allow.publish("$JS.API.INFO", "$SYS.REQ.USER.INFO");
  allow.publish(`$JS.FC.${registry}.>`, flowControlV2(registry));
  allow.request("STREAM.INFO", registry, `${mesh}-audit`);
  allow.request("CONSUMER.CREATE", `${registry}.*.$KV.${mesh}-registry.>`);
  for (const verb of ["INFO", "DELETE"]) allow.request(`CONSUMER.${verb}`, `${registry}.*`);
  allow.watchedBucket("+trust");
  allow.bucket("leases"); // to read how many partitions an entity has, and which instances own them
  allow.publish(`${mesh}.audit.${principal}.>`, `${mesh}.tap.>`);
  allow.publish(`${mesh}.ctl.*`); // every process pings an instance whose record has expired
  allow.publish(`_INBOX.${mesh}.*.*.tally`); // to count the calls of a budget
  allow.subscribe(`${mesh}.ctl.waits`); // to say which work waits in this process
  allow.publish(`_INBOX.${mesh}.*.*.waits`);
}

/** Allows the subjects that a right needs. */
export function permit(allow: AllowedSubjects, grant: Grant): void {
  // In the shared streams, a right to an entity's dead letters would reach the tasks of all agents.
  if (grant.letters && allow.subjectsOf(grant.name).root === allow.mesh) return;
  RULES[grant.right](allow, grant);
  permitScans(allow, grant);
  permitIds(allow, grant);
  // A projection encrypts a snapshot that is stored in the clear.
  if (grant.right === "follows") allow.bucket("journals", followerKey("b", grant));
  const records = subscriptionRecords(grant);
  if (records) keepRecords(allow, records.name, "tasks", "effects");
  const letters = failedWorkRecords(grant);
  const hasEffects = grant.kind === (grant.right === "follows" ? "journal" : "entity");
  if (letters && hasEffects)
    keepRecords(allow, letters.name, "dead", "tasks", "effects", "results");
  else if (letters) keepRecords(allow, letters.name, "dead");
  const { right, kind, name, forgettable, only } = grant;
  const onlyAsks = right === "calls" || right === "drains" || (only && right !== "submits");
  if (!forgettable || onlyAsks) return;
  // Only an admin may mark ids as forgotten and erase keys.
  const bucket = keyBucket(kind, name);
  allow.bucket(bucket, ...(STORING.has(right) ? ["key.*"] : []));
  allow.subscribe(`${allow.mesh}.kv.${bucket}.gone.*`);
}

const STORING = new Set<Right>([
  "hosts",
  "submits",
  "deadLetters",
  "commands",
  "writes",
  "decides",
]);

const RULES: Readonly<Record<Right, Rule>> = {
  hosts(allow, grant) {
    answer(allow, grant);
    if (grant.kind !== "agent") own(allow, grant);
    else if (grant.tasks) work(allow, grant);
  },
  calls: call,
  submits: submit,
  commands(allow, grant) {
    call(allow, grant);
    if (grant.only) return; // the subject of a durable command does not name the command
    allow.publish(`${allow.subjectsOf(grant.name).root}.cmd.${grant.name}.*`);
    readRecords(allow, grant);
  },
  runs(allow, grant) {
    call(allow, grant);
    if (grant.only) return;
    readRecords(allow, grant);
    allow.subscribe(streamsOf(allow, grant));
  },
  schedules(allow, grant) {
    RULES[grant.kind === "graph" ? "runs" : "submits"](allow, grant);
    allow.bucket(SCHEDULE_BUCKET, `${grant.name}.*`);
    allow.subscribe(`${allow.mesh}.kv.${SCHEDULE_BUCKET}.${grant.name}.*`);
    allow.lease(escapeKey(SCHEDULES_OF + grant.name));
  },
  publishes(allow, grant) {
    allow.publish(brokerSubject(allow.mesh, grant, grant.pattern!));
    if (grant.stream) allow.request("STREAM.INFO", grant.stream);
    if (grant.durable) allow.request("STREAM.INFO", `${allow.mesh}-evt-${oneToken(grant)}`);
  },
  subscribes(allow, grant) {
    const events = brokerSubject(allow.mesh, grant, grant.pattern!);
    allow.subscribe(events);
    if (!grant.durable) return;
    const ofMesh = `${allow.mesh}-evt-${oneToken(grant)}`;
    const { stream = ofMesh } = grant;
    allow.read(ofMesh, stream);
    allow.consume(stream, events);
    allow.request("CONSUMER.LIST", stream);
    if (!grant.unnamed || grant.steers)
      for (const verb of ["PAUSE", "RESET"]) allow.request(`CONSUMER.${verb}`, `${stream}.*`);
    if (grant.stream) allow.acknowledgeOutside(stream);
    else allow.acknowledge(stream);
    allow.publish(`${allow.mesh}.skip.${oneToken(grant)}.*`);
  },
  reads: read,
  writes(allow, grant) {
    const { mesh } = allow;
    const { kind, name } = grant;
    read(allow, grant);
    if (kind === "journal") allow.publish(`${mesh}.journal.${name}.*`);
    else if (kind === "state") allow.publish(`${mesh}.state.${name}.k.*`);
    else if (kind === "bucket") allow.bucket(name, ...writableKeys(grant));
    else allow.publish(`${mesh}.blob.*.*`, `${mesh}.rpc.${name}.>`);
  },
  follows(allow, grant) {
    read(allow, grant);
    const keys = [followerKey("f", grant), followerKey("p", grant)];
    allow.bucket("journals", ...keys);
    allow.lease(...keys);
  },
  compacts(allow, grant) {
    read(allow, grant);
    allow.bucket("journals", "*"); // to store the snapshots of all projections, whose names are not known here
    allow.request("STREAM.PURGE", `${allow.mesh}-journal+${grant.name}`);
  },
  replicates(allow, { name }) {
    allow.publish(`${allow.mesh}.pbft.${name}.*.*`);
    allow.subscribe(`${allow.mesh}.pbft.${name}.*.*`);
  },
  locks(allow, grant) {
    allow.lease(`lock.${keyOf(grant)}`);
    allow.watchedBucket("locks", "*"); // the entries of a lock's waiters have random keys
  },
  leases: (allow, grant) => allow.lease(keyOf(grant)),
  decides(allow, { name }) {
    allow.read(`${allow.mesh}-ballots`);
    allow.publish(`${allow.mesh}.ballot.${name}.>`);
  },
  votes(allow, { name }) {
    allow.request("STREAM.INFO", `${allow.mesh}-ballots`);
    allow.publish(`${allow.mesh}.ballot.${name}.b.*.*.${allow.principal}`);
  },
  drains: (allow, { name }) => drain(allow, name),
  deadLetters(allow, grant) {
    const { root, stream } = allow.subjectsOf(grant.name);
    submit(allow, grant);
    allow.request("STREAM.PURGE", stream("dead"), stream("results"));
    allow.publish(`${root}.dead.${grant.name}.>`, `${root}.dead.barrier.*`);
  },
  operates: (allow, { name }) => OPERATIONS[name as Operation](allow, allow.mesh),
};

const OPERATIONS: Readonly<Record<Operation, (allow: AllowedSubjects, mesh: string) => void>> = {
  inspect(allow) {
    allow.publish("$JS.API.STREAM.LIST", "$JS.API.STREAM.NAMES");
    for (const verb of ["STREAM.INFO", "CONSUMER.LIST", "CONSUMER.NAMES"]) allow.request(verb, "*");
    allow.request("CONSUMER.INFO", "*.*");
    allow.bucket("locks");
  },
  observe(allow) {
    for (const name of OBSERVED_BUCKETS) allow.watchedBucket(name);
  },
  decisions: (allow, mesh) => allow.read(`${mesh}-ballots`),
  drain: (allow) => drain(allow, "*"),
  halt(allow, mesh) {
    allow.publish(`$KV.${mesh}-registry.halts`);
    allow.bucket("leases", "halts", "halts.*"); // the second has the pages of stops
  },
  tail(allow, mesh) {
    allow.publish(`${mesh}.tap`);
    allow.subscribe(`${mesh}.tap.>`, `${mesh}.evt.>`);
  },
  audit(allow, mesh) {
    allow.read(`${mesh}-audit`);
    allow.consume(`${mesh}-audit`, `${mesh}.audit.>`);
  },
  traces: (allow, mesh) => allow.read(`KV_${mesh}-+traces`),
  "record-traces"(allow, mesh) {
    allow.request("STREAM.INFO", `KV_${mesh}-+traces`);
    allow.publish(`$KV.${mesh}-+traces.*`);
  },
  questions: (allow) => allow.watchedBucket("+questions", "*"),
  tokens: (allow) => allow.bucket("+tokens", "*"),
  "verify-tokens": (allow) => allow.bucket("+tokens"),
};

function call(allow: AllowedSubjects, { kind, name, only }: Grant): void {
  const calls = `${allow.mesh}.rpc.${name}`;
  allow.publish(
    ...(only?.flatMap((one) => [`${calls}.${one}`, `${calls}.${one}.>`]) ?? [`${calls}.>`]),
  );
  if (kind !== "agent") allow.publish(`${allow.mesh}.ctl.${name}.p.*`);
}

function drain(allow: AllowedSubjects, name: string): void {
  allow.publish(`${allow.mesh}.drain.${name}.*`);
}

function answer(allow: AllowedSubjects, { name }: Grant): void {
  const { mesh } = allow;
  allow.subscribe(`${mesh}.rpc.${name}.>`, `${mesh}.ctl.*`, `${mesh}.drain.${name}.*`);
  allow.subscribe("$SRV.*", `$SRV.*.${mesh}-${name}`, `$SRV.*.${mesh}-${name}.*`);
  allow.publish(`$KV.${mesh}-registry.${name}.*`);
  // Avoid `allow_responses`: a host could send itself a request, and then publish on any subject that it names for the reply. The broker's
  // own answers to a principal have more tokens than these patterns. The shorter patterns are for callers without an identity.
  allow.publish(`_INBOX.${mesh}.*.*.*`, `_INBOX.${mesh}.*.*`, "_INBOX.*.*", "_INBOX.*");
}

function readTasks(allow: AllowedSubjects, { name }: Grant): void {
  const { root, stream } = allow.subjectsOf(name);
  allow.read(stream("tasks"), stream("results"), stream("dead"));
  allow.request("STREAM.INFO", stream("effects"));
  allow.values(name);
  allow.publish("$JS.API.STREAM.NAMES"); // a task's id does not reveal its agent
  allow.request("CONSUMER.NAMES", stream("tasks"));
  allow.request("CONSUMER.INFO", `${stream("tasks")}.*`);
  allow.publish(`${root}.task.barrier.*`, `${root}.done.barrier.*`); // barriers for lookups in a cluster
  allow.publish(`${root}.ctl.task.find`);
  allow.subscribe(`${root}.ctl.tasks.*`, `${root}.ctl.results.*`, `${root}.ctl.recorded.>`);
  allow.subscribe(`${root}.ctl.task.cancel`);
}

/** Lets a search read the headers of results, which only a consumer delivers without the outputs. */
function permitScans(allow: AllowedSubjects, { right, kind, name, letters }: Grant): void {
  if (kind !== "agent" || letters) return;
  const { root, stream } = allow.subjectsOf(name);
  if (right === "reads" || right === "deadLetters") allow.consume(stream("results"), `${root}.>`);
}

/** Lets a publisher or an entity's host record stated ids. */
function permitIds(allow: AllowedSubjects, grant: Grant): void {
  const hostsEntity = grant.right === "hosts" && grant.kind === "entity";
  if (!hostsEntity && (grant.right !== "publishes" || !grant.durable)) return;
  for (const verb of ["STREAM.INFO", "STREAM.MSG.GET"]) allow.request(verb, `${allow.mesh}-ids`);
  allow.publish(`${allow.mesh}.id.${hostsEntity ? "=" : ""}${oneToken(grant)}.*`);
}

function followerKey(prefix: "f" | "p" | "b", { kind, name, follower }: Grant): string {
  return escapeKey(`${prefix}.${kind === "journal" ? "j" : "e"}.${name}.${follower}`);
}

function submit(allow: AllowedSubjects, grant: Grant): void {
  const { name, only } = grant;
  const { root, stream } = allow.subjectsOf(name);
  const queues = (only?.map((one) => `${name}.${one}`) ?? [name]).map(
    (one) => `${root}.task.${one}.>`,
  );
  readTasks(allow, grant);
  allow.values(name, true);
  allow.publish(...queues, `${root}.ctl.task.*`);
  allow.request("STREAM.PURGE", stream("tasks")); // to cancel
  if (root !== allow.mesh)
    return allow.publish(`${root}.canceled.*`, `${root}.task.${name}.lane.*`);
  // In the shared streams, a submitter creates tenants' queues, and records a cancellation as a result.
  allow.request("CONSUMER.CREATE", ...queues.map((queue) => `${stream("tasks")}.*.${queue}`));
  allow.publish(`${root}.done.*`, `${root}.ctl.tasks.*`);
}

function work(allow: AllowedSubjects, grant: Grant): void {
  const { name } = grant;
  const { root, stream } = allow.subjectsOf(name);
  submit(allow, grant); // a retry is queued like a new task
  allow.consume(stream("tasks"), `${root}.task.${name}.>`);
  allow.read(stream("effects"));
  allow.request("STREAM.PURGE", stream("effects")); // to delete the effects of ended tasks
  allow.acknowledge(stream("tasks"));
  allow.publish(`${root}.ctl.results.*`, `${root}.ctl.tasks.*`);
  allow.publish(
    `${root}.done.*`,
    `${root}.effect.>`,
    `${root}.dead.${name}.>`,
    `${root}.dead.barrier.*`,
  );
  allow.subscribe(`${root}.ctl.task.*`);
}

/** Lets work that is not a task keep effects and dead letters, but not in the shared streams, which hold the tasks of all agents. */
function keepRecords(
  allow: AllowedSubjects,
  name: string,
  ...purged: ("tasks" | "effects" | "dead" | "results")[]
): void {
  const { root, stream } = allow.subjectsOf(name);
  if (root === allow.mesh) return;
  allow.read(stream("tasks"), stream("results"), stream("effects"), stream("dead"));
  allow.values(name, true);
  allow.request("STREAM.PURGE", ...purged.map((one) => stream(one)));
  allow.consume(stream("tasks"), `${root}.task.${name}.>`);
  allow.subscribe(`${root}.task.${name}.>`);
  allow.acknowledge(stream("tasks"));
  allow.publish(`${root}.task.${name}.*.open.>`, `${root}.task.barrier.*`);
  allow.publish(`${root}.done.*`, `${root}.effect.>`, `${root}.dead.>`);
  allow.publish(`${root}.ctl.task.find`); // a list of queues asks in each stream that it may read
}

/** The subjects on which the hosts of a graph or an assistant stream their progress. */
function streamsOf({ mesh }: AllowedSubjects, { kind, name }: Grant): string {
  return `${mesh}.evt.${kind === "assistant" ? `${name}.*` : GRAPH_STREAMS}`;
}

function own(allow: AllowedSubjects, grant: Grant): void {
  const { kind, name } = grant;
  const { mesh } = allow;
  const { root, stream } = allow.subjectsOf(name);
  allow.lease(`shards.${name}`, `shards.${name}.*`);
  allow.read(stream("journal"), stream("commands"), stream("snapshots"));
  allow.request("STREAM.PURGE", stream("commands"));
  allow.publish(`${root}.log.${name}.>`, `${root}.snap.${name}.>`);
  allow.subscribe(`${mesh}.ctl.${name}.p.*`, `${root}.stored.cmd.${name}.*`);
  allow.subscribe(`${mesh}.of.${name}.ctl.state.*`);
  allow.publish(`${mesh}.of.${name}.ctl.state.*`);
  // A host starts its dead letters again, and asks the other hosts of a graph whether they can take a run.
  if (kind === "entity") allow.publish(`${root}.cmd.${name}.*`);
  if (kind === "graph") call(allow, { ...grant, only: ["goOn", "describe"] });
  if (kind === "graph" || kind === "assistant") allow.publish(streamsOf(allow, grant));
  if (kind === "assistant") allow.request("STREAM.PURGE", stream("journal")); // to delete a conversation
  if (kind !== "workspaces") return;
  allow.read(`${mesh}-blobs`);
  allow.publish(`${mesh}.blob.*.*`);
}

function readRecords(allow: AllowedSubjects, { name }: Grant): void {
  const { root, stream } = allow.subjectsOf(name);
  allow.read(stream("journal"));
  allow.publish(`${allow.mesh}.of.${name}.ctl.state.*`);
  allow.request("STREAM.INFO", stream("commands"), stream("snapshots"));
  allow.consume(stream("journal"), `${root}.log.${name}.>`);
}

function read(allow: AllowedSubjects, grant: Grant): void {
  const { mesh } = allow;
  const { kind, name } = grant;
  if (kind === "bucket") allow.watchedBucket(name);
  else if (kind === "agent") {
    readTasks(allow, grant);
    if (grant.replays) allow.read(allow.subjectsOf(name).stream("effects"));
  } else if (kind === "state") {
    allow.read(`${mesh}-state-${name}`);
    allow.publish(`${mesh}.state.${name}.b`); // the barrier of strong reads
    allow.subscribe(`${mesh}.stored.state.${name}.>`);
  } else if (kind === "journal") {
    allow.read(`${mesh}-journal+${name}`);
    allow.consume(`${mesh}-journal+${name}`, `${mesh}.journal.${name}.*`);
  } else readRecords(allow, grant);
  if (kind === "journal" || kind === "entity") allow.watchedBucket("journals"); // to learn of compactions
  if (kind !== "workspaces") return;
  call(allow, { ...grant, only: WORKSPACE_QUERIES });
  allow.read(`${mesh}-blobs`);
  allow.subscribe(`${allow.subjectsOf(name).root}.log.${name}.>`);
}

function writableKeys({ name, budgets = "*" }: Grant): string[] {
  if (name !== "budgets") return ["*"];
  return budgets === "*" ? ["*", "*.*"] : budgets.flatMap(budgetKeys);
}

function oneToken({ name }: Grant): string {
  return name.replaceAll(".", "+");
}

function keyOf({ name }: Grant): string {
  return name === "*" ? name : escapeKey(name);
}
