import { MeshError, isToken, token } from "@plexus/core";
import { isShare } from "../canaries.ts";
import type { CanaryOrder, CascadeStop, Halt, HaltTarget, Orders } from "../halts.ts";

/** The stored record of all operator orders. The copy with the highest version wins, wherever it comes from. */
export interface HaltRecord extends Orders {
  readonly version: number;
}

export const NOTHING_HALTED: HaltRecord = {
  version: 0,
  halts: [],
  pauses: [],
  scheduled: [],
  canaries: [],
};

const MAX_TEXT = 500;

/** Returns the halt record's next version. Versions follow the clock, so a new order beats the copy of a process that was disconnected. */
export function following(record: HaltRecord, changed: Partial<Orders>): HaltRecord {
  const { halts, ...others } = { ...record, ...changed };
  return {
    ...others,
    version: Math.max(record.version + 1, Date.now()),
    halts: halts.toSorted((a, b) => precision(a) - precision(b)),
  };
}

export function encodeHalts(record: HaltRecord): Uint8Array {
  return Buffer.from(JSON.stringify(record));
}

/** How specific a target is: 0 for the mesh, 1 for an agent, 2 for a capability. */
function precision({ agent, capability }: HaltTarget): number {
  return (agent === undefined ? 0 : 1) + (capability === undefined ? 0 : 1);
}

/** Decodes a halt record. Returns undefined if the data is not valid. */
export function decodeHalts(data: Uint8Array): HaltRecord | undefined {
  try {
    const {
      version,
      halts,
      pauses = [],
      scheduled = [],
      canaries = [],
      stops,
      continued,
    } = JSON.parse(Buffer.from(data).toString("utf8")) as Pick<HaltRecord, "version"> &
      Partial<Orders>;
    if (!Number.isSafeInteger(version) || !Array.isArray(halts)) return undefined;
    return {
      version,
      halts: halts.filter(isHalt),
      pauses: pauses.filter(isHalt),
      scheduled: scheduled.filter(isToken),
      canaries: canaries.filter(isCanaryOrder),
      ...(stops && { stops: stops.filter(isStop) }),
      ...(continued && { continued: continued.filter((one) => Number.isSafeInteger(one?.limit)) }),
    };
  } catch {
    return undefined;
  }
}

/** Parses the target of `mesh.halt()`: `agent`, `agent.capability`, or `*`. Throws `INVALID_CONTRACT`. */
export function parseTarget(name: string): HaltTarget {
  if (name === "*") return {};
  const dot = name.indexOf(".");
  if (dot < 0) return { agent: token("Agent", name) };
  return {
    agent: token("Agent", name.slice(0, dot)),
    capability: token("Capability", name.slice(dot + 1)),
  };
}

/** Checks the length of an operator's text, and returns the text. Throws `INVALID_INPUT`. */
export function validateText(what: string, text: string): string {
  if (typeof text === "string" && text !== "" && text.length <= MAX_TEXT) return text;
  throw new MeshError("INVALID_INPUT", `${what} is a text of 1 to ${MAX_TEXT} characters.`);
}

export function isStop(value: unknown): value is CascadeStop {
  if (!isHalt(value)) return false;
  const { cascade, spares = [], page = 1 } = value as Partial<CascadeStop>;
  return typeof cascade === "string" && Array.isArray(spares) && Number.isSafeInteger(page);
}

function isCanaryOrder(value: unknown): value is CanaryOrder {
  if (!isHalt(value)) return false;
  const { agent, version, share } = value as Partial<CanaryOrder>;
  return agent !== undefined && typeof version === "string" && isShare(share);
}

function isHalt(value: unknown): value is Halt {
  if (typeof value !== "object" || value === null) return false;
  const { agent, capability, by, at, reason } = value as Halt;
  return (
    (agent === undefined ? capability === undefined : isToken(agent)) &&
    (capability === undefined || isToken(capability)) &&
    typeof by === "string" &&
    Number.isFinite(new Date(at).getTime()) &&
    (reason === undefined || typeof reason === "string")
  );
}
