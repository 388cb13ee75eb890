import type { JetStreamReport } from "@plexus/mesh";
import { formatBytes } from "../terminal/bytes.ts";
import { notChecked, okOrWarn, type Check } from "./check.ts";

/** The streams of a mesh, by the feature that needs them. Each bucket, shared state, journal and durable topic adds one more. */
const STREAMS = {
  "calls and events": ["KV_%-registry"],
  tasks: ["%-tasks", "%-results", "%-dead", "%-effects"],
  leases: ["KV_%-leases"],
  locks: ["KV_%-leases", "KV_%-locks"],
  "workflows and entities": ["KV_%-leases", "%-commands", "%-journal", "%-snapshots"],
  workspaces: ["KV_%-leases", "%-journal", "%-blobs"],
} as const;

const FEW_CONSUMERS = 100;
/** The limit of nats-server on a stream's consumers, if neither the stream nor its account has one. No API reports it. */
const DEFAULT_CONSUMERS = { limit: 1_000, fromApiLevel: 5 };
const LITTLE = 64 * 1024 * 1024;

const FILLING = 0.75;
const MANY_SUBJECTS = 1_000_000;

/** Checks the account's JetStream limits against the needs of a mesh. */
export function accountChecks(
  { account, apiLevel, streams, fullStreams, use = [] }: JetStreamReport,
  mesh: string,
): Check[] {
  const isFull = (store: string): boolean => fullStreams.some(({ stream }) => stream === store);
  const full = [
    ...fullChecks(fullStreams, mesh),
    ...growthChecks(use.filter(({ store }) => !isFull(store))),
  ];
  if (account === undefined) {
    return [
      {
        check: "limits",
        status: "unknown",
        detail: "the broker reports no limits for the account",
      },
      ...full,
    ];
  }
  return [
    streamCheck(account, streams, mesh),
    memoryCheck(account.memory),
    roomCheck("storage", account.file, "max_file"),
    consumerCheck(account.maxConsumers, apiLevel, use),
    ...full,
  ];
}

/** Checks that a cluster's account is full before its brokers are, which then could not prune. */
export function accountLimitChecks(
  { account, servers }: JetStreamReport,
  ofBroker: number | undefined,
): Check[] {
  if (account === undefined || servers === 1) return [];
  const check = "account limit";
  const { limit } = account.file;
  if (limit < Infinity && ofBroker === undefined)
    return [notChecked(check, "Name the brokers' monitoring endpoint with --monitor.")];
  const room = account.copies * (ofBroker ?? Infinity);
  const detail =
    limit < room
      ? `${formatBytes(limit)}, so the account is full before the brokers are`
      : "none below the brokers' own, and a cluster of full brokers cannot prune";
  const size = ofBroker === undefined ? "" : ` (${Math.floor(0.8 * room)})`;
  const remedy = `With an authority, run plexus auth policy --max-file auto. Otherwise set max_file of a named account to 80 % of ${account.copies} times max_file_store${size}.`;
  return [okOrWarn(check, limit < room, detail, remedy)];
}

type Account = NonNullable<JetStreamReport["account"]>;

function streamCheck(account: Account, existing: readonly string[], mesh: string): Check {
  const check = "streams";
  const { freeStreams, maxStreams, wantsSizes } = account;
  const sizes = wantsSizes
    ? "; each must have a size, which Plexus chooses unless PLEXUS_STREAM_MAX_BYTES is set"
    : "";
  if (maxStreams === Infinity) return { check, status: "ok", detail: `no limit${sizes}` };
  const missing = (names: readonly string[]): string[] =>
    names.map((name) => name.replace("%", mesh)).filter((name) => !existing.includes(name));
  const all = new Set(missing(Object.values(STREAMS).flat())).size;
  const detail = `${freeStreams} of ${maxStreams} are free`;
  if (all <= freeStreams) return { check, status: "ok", detail: `${detail}${sizes}` };
  const uses = Object.entries(STREAMS).flatMap(([use, names]) => {
    const count = missing(names).length;
    return count === 0 ? [] : [`${use} ${count}`];
  });
  return {
    check,
    status: missing(STREAMS["calls and events"]).length > freeStreams ? "fail" : "warn",
    detail: `${detail}, and a mesh may need ${all} more: ${uses.join(", ")}${sizes}`,
    remedy: "Raise max_streams of the account, or delete unused streams.",
  };
}

function memoryCheck(room: Account["memory"]): Check {
  if (room.limit > 0) return roomCheck("memory", room, "max_mem");
  return {
    check: "memory",
    status: "warn",
    detail: "the account has none, so the registry is kept on disk; calls, events and tasks work",
    remedy:
      "Only for what is kept in memory, such as some buckets and states, set max_mem of the account.",
  };
}

function roomCheck(check: string, room: Account["file"], setting: string): Check {
  const { free, ofOneStream, reserved } = room;
  if (free === Infinity && ofOneStream === Infinity) {
    return { check, status: "ok", detail: "no limit for the account" };
  }
  const each = ofOneStream === Infinity ? "" : `, ${formatBytes(ofOneStream)} for one stream`;
  const held = reserved === 0 ? "" : `; streams have reserved ${formatBytes(reserved)}`;
  const detail = `${formatBytes(free)} are free${each}${held}`;
  const remedy =
    reserved === 0
      ? `Raise ${setting} of the account. What is full refuses writes with LIMIT_EXCEEDED.`
      : `Raise ${setting} of the account before further streams are made. Those that exist have the room that they have reserved.`;
  return okOrWarn(check, Math.min(free, ofOneStream) >= LITTLE, detail, remedy);
}

/** Warns about stores that are filling up, while there is still time to set a retention. */
function growthChecks(use: NonNullable<JetStreamReport["use"]>): Check[] {
  const details = use.flatMap(({ store, bytes, share, subjects }) => {
    if (share >= FILLING)
      return `${store} has used ${Math.floor(100 * share)} % of its room (${formatBytes(bytes)})`;
    return subjects > MANY_SUBJECTS
      ? `${store} has ${subjects} subjects (${formatBytes(bytes)})`
      : [];
  });
  if (details.length === 0) return [];
  const remedy = "Set a retention and run `plexus prune` regularly, or give the store more room.";
  return [{ check: "retention", status: "warn", detail: details.join("; "), remedy }];
}

/** One problem for each stream that is full, and one warning for all that refuse only large messages. */
function fullChecks(streams: JetStreamReport["fullStreams"], mesh: string): Check[] {
  const effect = (some: typeof streams): string =>
    some.some(({ stream }) => stream.split("~")[0] === `${mesh}-results`)
      ? "; a task whose result does not fit keeps its slot at the host"
      : "";
  const checks = streams
    .filter(({ takesUsual }) => !takesUsual)
    .map((full): Check => ({
      check: "full stream",
      status: "fail",
      detail: `${full.stream} has ${full.freeBytes} bytes left${effect([full])}`,
      remedy:
        full.maxBytes === Infinity
          ? "Raise max_file of the account, or run the prune that the check `store` suggests."
          : `Free what is old with \`plexus prune\`. Give it more room: nats stream edit ${full.stream} --max-bytes=${2 * full.maxBytes}`,
    }));
  const tight = streams.filter(({ takesUsual }) => takesUsual);
  if (tight.length === 0) return checks;
  const rooms = tight.map(({ stream, freeBytes }) => `${stream} ${formatBytes(freeBytes)}`);
  return checks.concat({
    check: "little room",
    status: "warn",
    detail: `streams refuse a message that is larger than what they have left: ${rooms.join(", ")}${effect(tight)}`,
    remedy: "Raise max_bytes of these streams, or max_file of the account if they have no size.",
  });
}

function consumerCheck(
  ofAccount: number,
  apiLevel: number,
  use: NonNullable<JetStreamReport["use"]>,
): Check {
  const check = "consumers";
  const byDefault = ofAccount === Infinity && apiLevel >= DEFAULT_CONSUMERS.fromApiLevel;
  const most = byDefault ? DEFAULT_CONSUMERS.limit : ofAccount;
  const filling = use.flatMap(({ store, consumers }) => {
    const count = consumers?.count ?? 0;
    const isRaised = byDefault && count > most;
    const limit = Math.min(ofAccount, consumers?.limit ?? (isRaised ? Infinity : most));
    return count >= FILLING * limit ? [{ store, count, limit }] : [];
  });
  if (filling.length > 0) {
    return {
      check,
      status: filling.some(({ count, limit }) => count >= limit) ? "fail" : "warn",
      detail: filling
        .map(({ store, count, limit }) => `${store} has ${count} of ${limit}`)
        .join("; "),
      remedy: "Raise max_consumers of the stream or the account.",
    };
  }
  const stated = use.flatMap(({ consumers }) => (consumers ? (consumers.limit ?? most) : []));
  const least = Math.min(ofAccount, ...stated);
  if (least === Infinity) return { check, status: "ok", detail: "no limit" };
  const source = byDefault && least === most ? " unless the server sets default_max_consumers" : "";
  const detail = `at most ${least} of each stream${source}, and so as many processes in a mesh`;
  return okOrWarn(check, ofAccount >= FEW_CONSUMERS, detail, "Raise max_consumers of the account.");
}
