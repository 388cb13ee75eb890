import { hash } from "node:crypto";
import {
  MeshError,
  didYouMean,
  isObject,
  quote,
  toTimerMs,
  token,
  type StateMachine,
} from "@plexus/core";
import type { Group } from "@plexus/core/pbft";
import { isKey } from "./keys.ts";
import type { ReplicateOptions } from "./types.ts";

// With these two limits, the largest new-view message still fits within the limit of fragments.ts.
const MAX_REPLICAS = 16;
const MAX_CHECKPOINT_EVERY = 128;
const MIN_TIMEOUT_MS = 50;
const OPTIONS = ["replicas", "faults", "mode", "clients", "viewTimeout", "checkpointEvery"];

/** The validated options of a replica group, with defaults applied. */
export interface GroupConfig extends Group {
  readonly machine: StateMachine;
  /** The group's id. It is part of every signed message, so that a signature is valid in only one group. */
  readonly id: string;
  readonly faults: number;
  /** The public keys of replicas and clients, by name. */
  readonly keys: ReadonlyMap<string, string>;
  readonly viewTimeoutMs: number;
}

export function groupConfigOf(machine: StateMachine, options: ReplicateOptions): GroupConfig {
  ensure(machine?.kind === "machine", "pass a machine that stateMachine() has made");
  const members = keysIn("replicas", options?.replicas);
  for (const key of Object.keys(options))
    ensure(
      OPTIONS.includes(key),
      `there is no option ${quote(key)}`,
      didYouMean(key, OPTIONS) || ` It takes ${OPTIONS.join(", ")}.`,
    );
  const { mode = "byzantine", clients = {}, checkpointEvery = 32, viewTimeout = 500 } = options;
  const size = members.length;
  ensure(size >= 1 && size <= MAX_REPLICAS, `name 1 to ${MAX_REPLICAS} replicas, not ${size}`);
  ensure(
    mode === "byzantine" || mode === "crash",
    `mode is "byzantine" or "crash", not ${quote(mode)}`,
  );

  const factor = mode === "crash" ? 2 : 3;
  // The default is at least 1, so that a group that tolerates no faults must set `faults: 0` explicitly.
  const { faults = Math.max(1, Math.floor((size - 1) / factor)) } = options;
  ensure(
    Number.isInteger(faults) && faults >= 0,
    `faults is a whole number from 0, not ${quote(faults)}`,
  );
  ensure(
    size > factor * faults,
    `faults: ${faults} takes ${factor * faults + 1} replicas (${factor}f + 1), not ${size}`,
    size > 2 * faults
      ? ' Add replicas, or use mode: "crash" if none of them can lie.'
      : " Add replicas, or lower faults.",
  );
  ensure(
    Number.isInteger(checkpointEvery) &&
      checkpointEvery >= 1 &&
      checkpointEvery <= MAX_CHECKPOINT_EVERY,
    `checkpointEvery is 1 to ${MAX_CHECKPOINT_EVERY}, not ${quote(checkpointEvery)}`,
  );
  const viewTimeoutMs = toTimerMs(viewTimeout);
  ensure(viewTimeoutMs >= MIN_TIMEOUT_MS, `viewTimeout is at least ${MIN_TIMEOUT_MS} ms`);

  const keys = new Map(members);
  for (const [name, key] of keysIn("clients", clients)) {
    ensure(
      (keys.get(name) ?? key) === key,
      `client ${name} has the name of a replica, and another key`,
    );
    keys.set(name, key);
  }
  ensure(
    new Set(keys.values()).size === keys.size,
    "two members have the same key; make one for each",
  );

  const liars = mode === "crash" ? 0 : faults;
  return {
    machine,
    id: hash("sha256", JSON.stringify([machine.name, members, liars, checkpointEvery])),
    faults,
    keys,
    viewTimeoutMs,
    replicas: members.map(([name]) => name),
    liars,
    checkpointEvery,
    pipeline: 1, // requests that arrive meanwhile enlarge the next batch, and signatures cost per batch
    sessions: 64,
    partBytes: 256 * 1024,
  };
}

/** Validates a map of public keys, and sorts it by name so that all members get the same order. */
function keysIn(option: string, keys: ReplicateOptions["replicas"]): [string, string][] {
  ensure(
    isObject(keys),
    `${option} is an object of names and public keys`,
    " replicaKey() makes a key.",
  );
  return Object.keys(keys)
    .toSorted()
    .map((name) => {
      const key = keys[token(`In ${option},`, name)];
      ensure(
        isKey(key),
        `${option}.${name} is no public key`,
        " Use publicKey of replicaKey(), or what `plexus auth keygen` prints.",
      );
      return [name, key];
    });
}

function ensure(condition: boolean, text: string, advice = ""): asserts condition {
  if (!condition) throw new MeshError("INVALID_CONTRACT", `replicate(): ${text}.${advice}`);
}
