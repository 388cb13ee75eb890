import { PermissionViolationError } from "@nats-io/transport-node";
import { MeshError, isMeshError, lackOfRight, ofOperation } from "@plexus/core";
import {
  rightToKey,
  rightToStream,
  rightToSubject,
  rightToValues,
  toOperate,
  type MissingRight,
} from "./missing-right.ts";
import { acknowledgmentsV2, flowControlV2 } from "./permissions.ts";

/** A permission violation. The broker reports it separately from the request, and names only the subject. */
export interface Denial {
  readonly operation: "publish" | "subscribe";
  readonly subject: string;
}

/** The role of a process with an identity, unless it is an admin. */
export interface HeldRole {
  readonly name: string;
  readonly mesh: string;
  /** True if the process logs in as a broker user that the mesh's authority did not issue. */
  readonly external?: boolean;
}

const API = /^\$JS\.(?:[^.]+\.)?API\./; // with or without a domain

/** The kinds of subject whose next token is a name, such as that of an agent, journal or state. */
const OF_ONE_NAME = new Set([
  "of",
  "drain",
  "audit",
  "rpc",
  "task",
  "dead",
  "cmd",
  "log",
  "snap",
  "journal",
  "state",
  "stored",
  "kv",
  "pbft",
  "ballot",
  "id",
]);
/** The subjects on which halts are stored. No agent, lease or task can have this name. */
const HALTS = /^(?:\$KV\.[^.]+-(?:registry|leases)|[^.]+\.task)\.halts$/;
/** The kinds of subject whose next tokens are ids. */
const OF_ALL = new Set(["done", "canceled", "effect", "blob", "ctl", "skip", "lease", "tap"]);

/** Extracts a denial from a nats.js error or its causes. Returns undefined for any other error. */
export function denialIn(error: unknown): Denial | undefined {
  for (let one = error, depth = 0; one instanceof Error && depth < 4; one = one.cause, depth++) {
    if (one instanceof PermissionViolationError) {
      const operation = one.operation === "publish" ? "publish" : "subscribe";
      return { operation, subject: one.subject };
    }
  }
  return undefined;
}

/** The `UNAUTHORIZED` error for a denial. Its message and `details` say what was refused, and which subject to permit. */
export function unauthorized(denial: Denial, cause?: unknown): MeshError {
  const { operation, subject } = denial;
  const permit = patternOf(denial);
  const text = `This user of the broker may not ${meaningOf(denial)}. Allow it to ${operation} ${operation === "publish" ? "on" : "to"} ${permit}.`;
  return ofOperation(
    new MeshError("UNAUTHORIZED", text, { cause, details: { operation, subject, permit } }),
  );
}

/** Like {@link unauthorized}, in terms of a role. `details.add` lists role lines, any one of which would grant the right. */
export function beyondRole(
  denial: Denial,
  { name: role, mesh, external }: HeldRole,
  cause?: unknown,
): MeshError {
  const { operation, subject } = denial;
  const { lines: add = [], meaning = meaningOf(denial) } = missingRight(denial, mesh) ?? {};
  const details = {
    operation,
    subject,
    permit: patternOf(denial),
    role,
    add,
    ...(external && { external }),
  };
  const what = `Role ${role} may not ${meaning}.`;
  if (add.length > 0) return lackOfRight(what, details, cause);
  if (streamOfV2(subject) !== undefined) {
    const remedy = external
      ? `Give the broker's user the subjects of plexus auth permissions ${role}.`
      : "Run plexus auth push.";
    const text = `${what} Its rights lack ${details.permit}, which js_ack_fc_v2 needs. ${remedy}`;
    return new MeshError("UNAUTHORIZED", text, { cause, details });
  }
  const stream = createdBy(subject);
  const text =
    stream === undefined
      ? `${what} No right of a role covers ${subject} here: use an admin's credentials, or check the mesh's name.`
      : unprovisioned(stream, role, mesh);
  return new MeshError("UNAUTHORIZED", text, { cause, details });
}

/** Rethrows an error of a request that every role with the caller's right may make today. */
export function outdatedRights(error: unknown): never {
  if (!isMeshError(error, "UNAUTHORIZED")) throw error;
  const { role, external, permit } = Object(error.details) as Record<string, string | undefined>;
  if (role === undefined) throw error;
  const remedy = external
    ? `Give the broker's user the subjects of plexus auth permissions ${role}.`
    : "As an admin, run plexus auth push.";
  const text = `The permissions of role ${role} lack ${permit}, as those of an earlier release do. ${remedy}`;
  // Without `details.add`, no caller replaces this advice by a line that the role has already.
  throw new MeshError("UNAUTHORIZED", text, { cause: error, details: { role, permit } });
}

/** The message for a missing stream. It also names a right, since a role that may inspect can reach a stream that it has no right to. */
function unprovisioned(stream: string, role: string, mesh: string): string {
  const right = missingRight(
    { operation: "publish", subject: `$JS.API.STREAM.INFO.${stream}` },
    mesh,
  );
  const first = right
    ? ` That creates it only if a role has a right to it, such as ${right.lines.join(" or ")}`
    : "";
  return `Stream ${stream} is not provisioned, and role ${role} may not create streams. As an admin, run plexus auth push --stay, or provision(mesh, roles, { keep: true }).${first}`;
}

/** True if a process with a role needs a stream that does not exist. */
export function isUnprovisioned(error: unknown): error is MeshError {
  if (!(error instanceof MeshError)) return false;
  const { role, subject = "" } = (error.details ?? {}) as { role?: string; subject?: string };
  return role !== undefined && createdBy(subject) !== undefined;
}

/** The stream that a request on this subject creates. */
function createdBy(subject: string): string | undefined {
  return API.test(subject)
    ? /^STREAM\.CREATE\.(.+)$/.exec(subject.replace(API, ""))?.[1]
    : undefined;
}

/** The stream of an acknowledgment or an answer to flow control in the form of `js_ack_fc_v2`. */
function streamOfV2(subject: string): string | undefined {
  const tokens = subject.split(".");
  if (subject.startsWith("$JS.ACK.") && tokens.length >= 11) return tokens[4];
  return subject.startsWith("$JS.FC.") && tokens.length === 7 ? tokens[4] : undefined;
}

function missingRight({ operation, subject }: Denial, mesh: string): MissingRight | undefined {
  const tokens = subject.replace(API, "").split(".");
  const [first = "", second = ""] = tokens;
  const own = `${mesh}-`;
  if (first === "$KV")
    return second.startsWith(own)
      ? rightToKey(second.slice(own.length), tokens.slice(2))
      : undefined;
  if (!API.test(subject) && first !== mesh && isOutside(first, second))
    return {
      lines: [`${operation === "publish" ? "publishes" : "subscribes"}: [<the topic>]`],
      meaning: `${operation} ${operation === "publish" ? "on" : "to"} ${subject}`,
    };
  if (!API.test(subject))
    return first === mesh ? rightToSubject(operation === "publish", tokens.slice(1)) : undefined;
  if (second === "LIST" || second === "NAMES") return toOperate("inspect");
  if (first === "STREAM" && ["CREATE", "UPDATE", "DELETE"].includes(second)) return undefined;
  const stream = tokens[streamAt(tokens)] ?? "";
  if (stream.startsWith(`OBJ_${own}values`)) return rightToValues(`${first}.${second}`);
  const prefix = [own, `KV_${own}`].find((one) => stream.startsWith(one));
  if (prefix === undefined) return undefined;
  return rightToStream(`${first}.${second}`, stream.slice(prefix.length), prefix !== own);
}

/** True if a subject's first tokens look like an inbox. An inbox may have any prefix that is not one of a mesh's subjects. */
function isInbox(first: string, second: string): boolean {
  return (
    !first.startsWith("$") && !OF_ONE_NAME.has(second) && !OF_ALL.has(second) && second !== "evt"
  );
}

/** True if a subject may be that of a JSON topic. */
function isOutside(first: string, second: string): boolean {
  return isInbox(first, second) && !first.startsWith("_");
}

/** The subject pattern to permit, so that similar messages pass too. */
function patternOf({ subject }: Denial): string {
  const tokens = subject.split(".");
  const [first = "", second = ""] = tokens;
  if (isInbox(first, second)) return first === "_INBOX" ? `${first}.${second}.>` : `${first}.>`;
  if (HALTS.test(subject)) return subject;
  if (first === "$KV" || first === "$O") return `${first}.${second}.>`;
  const stream = streamOfV2(subject);
  if (stream) return second === "ACK" ? acknowledgmentsV2(stream) : flowControlV2(stream);
  if (/^\$JS\.(?:ACK|FC)\./.test(subject)) return `${tokens.slice(0, 3).join(".")}.>`;
  if (API.test(subject)) {
    const request = subject.replace(API, "").split(".");
    const behind = request.slice(streamAt(request) + 1).join(".");
    return behind === "" ? subject : `${subject.slice(0, -behind.length)}>`;
  }
  if (first === "$SRV") return "$SRV.>";
  if (first.startsWith("$")) return subject;
  if (OF_ONE_NAME.has(second) && tokens.length > 3) return `${tokens.slice(0, 3).join(".")}.>`;
  return OF_ALL.has(second) && tokens.length > 2 ? `${first}.${second}.>` : subject;
}

/** Describes the operation behind a subject, as the words that follow "may not". */
export function meaningOf({ operation, subject }: Denial): string {
  if (API.test(subject)) {
    const request = subject.replace(API, "");
    if (request.startsWith("$KV.")) return meaningOf({ operation, subject: request });
    return meaningOfRequest(request.split("."));
  }
  if (HALTS.test(subject)) return "halt agents";
  const [first = "", second = "", name = "", part = "", third = ""] = subject.split(".");
  if (second === "of")
    return meaningOf({ operation, subject: subject.replace(/\.of(?:\.[^.]*)?/, "") });
  if (second === "drain") return `${operation === "publish" ? "drain" : "host"} ${name}`;
  if (second === "pbft") return `take part in machine ${name}`;
  if (second === "ballot") return `decide or vote in topic ${name}`;
  if (isOutside(first, second))
    return operation === "publish"
      ? "answer calls or publish events there"
      : "receive answers or events there";
  if (isInbox(first, second)) return operation === "publish" ? "answer calls" : "receive answers";
  if (first === "$JS") return `acknowledge what stream ${streamOfV2(subject) ?? name} delivers`;
  if (first === "$KV") return meaningOfKey(second, name, [part, third]);
  if (first === "$O") return "store large values";
  if (first === "$SRV") return "answer the discovery of NATS services";
  const rest = subject.slice(first.length + second.length + 2);
  return operation === "publish"
    ? meaningOfMessage(second, name, part, rest)
    : meaningOfInterest(second, name, rest);
}

function meaningOfMessage(kind: string, name: string, part: string, rest: string): string {
  switch (kind) {
    case "rpc":
      return `call ${name}.${part}`;
    case "evt":
      return `publish to topic ${rest}`;
    case "task":
      return `submit tasks of ${name}.${part}`;
    case "done":
      return "record results of tasks";
    case "canceled":
      return "cancel tasks";
    case "audit":
      return `write to the audit trail as ${name}`;
    case "effect":
      return "record effects of tasks";
    case "dead":
      return `record dead letters of ${name}.${part}`;
    case "cmd":
      return `send commands to ${name}`;
    case "log":
      return `record events of ${name}`;
    case "snap":
      return `keep snapshots of ${name}`;
    case "journal":
      return `append to journal ${name}`;
    case "state":
      return `change state ${name}`;
    case "blob":
      return "store files of workspaces";
    case "id":
      return `record the ids of events of topic ${name.replaceAll("+", ".")}`;
    case "skip":
      return `note what a subscription to topic ${name.replaceAll("+", ".")} has given up`;
    case "ctl":
      return "send control messages to instances";
    default:
      return `publish on ${kind}`;
  }
}

function meaningOfInterest(kind: string, name: string, rest: string): string {
  switch (kind) {
    case "rpc":
      return `host ${name}`;
    case "evt":
      return `subscribe to topic ${rest}`;
    case "lease":
      return `wait for lease ${rest}`;
    case "kv":
      return `watch bucket ${name}`;
    case "stored":
      return `follow ${rest.replace(/\.>$/, "").replace(".", " ")}`;
    case "ctl":
      return "receive control messages";
    case "tap":
      return "see the messages of others";
    default:
      return `subscribe to ${kind}`;
  }
}

function meaningOfKey(bucket: string, key: string, [next = "", last = ""]: string[]): string {
  const kind = bucket.slice(bucket.lastIndexOf("-") + 1);
  if (kind === "registry") return `host ${key}`;
  if (kind !== "leases") return `write to bucket ${bucket}`;
  if (key === "lock") return `take lock ${next}`;
  return key === "shards"
    ? `own a share of ${next}${last && ` (partition ${last})`}`
    : `take lease ${key}`;
}

const REQUESTS: Readonly<Record<string, string>> = {
  CREATE: "make stream",
  UPDATE: "change stream",
  DELETE: "delete stream",
  PURGE: "remove messages from stream",
  INFO: "look at stream",
  MSG: "read stream",
};

/** The index of the token that names the stream in an API request. @param request the tokens after `$JS.API.` */
function streamAt([, verb]: readonly string[]): number {
  return verb === "MSG" || verb === "DURABLE" ? 3 : 2;
}

function meaningOfRequest(request: readonly string[]): string {
  const [about = "", verb = ""] = request;
  if (about === "INFO") return "use JetStream";
  if ((verb === "LIST" || verb === "NAMES") && about === "STREAM") return "list streams";
  const stream = request[streamAt(request)] ?? "";
  if (about === "STREAM") return `${REQUESTS[verb] ?? "use stream"} ${stream}`;
  if (about === "DIRECT") return `read stream ${stream}`;
  return verb === "MSG" ? `fetch from stream ${stream}` : `read stream ${stream} by a consumer`;
}
