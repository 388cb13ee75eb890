import { MeshError, token } from "@plexus/core";
import type { InstanceInfo } from "../directory.ts";
import type { LifelineAddress } from "./lifeline.ts";

const HEADER_BYTES = 256; // an upper bound for the headers of a record, which the broker counts toward max_payload

/** Throws `MESSAGE_TOO_LARGE` if an instance's registry record exceeds the broker's limit. */
export function assertRecordFits(info: InstanceInfo, maxPayload: number): void {
  if (recordFits(info, maxPayload)) return;
  const { length } = encodeInfo(info);
  throw new MeshError(
    "MESSAGE_TOO_LARGE",
    `${info.agent} cannot be hosted: its registry record of ${length} bytes, with the names of ${info.capabilities.length} capabilities, does not fit the broker's limit of ${maxPayload}. Split the agent, or raise max_payload.`,
  );
}

/** Encodes an instance's registry record. Omits the crash-detection address `lifeline` if the record would exceed `maxPayload`. */
export function encodeInfo(
  info: InstanceInfo,
  lifeline?: LifelineAddress,
  maxPayload = Infinity,
): Uint8Array {
  const record = Buffer.from(JSON.stringify({ ...info, lifeline }));
  return lifeline && record.length + HEADER_BYTES > maxPayload ? encodeInfo(info) : record;
}

export function registryKey(info: Pick<InstanceInfo, "agent" | "instance">): string {
  return `${info.agent}.${info.instance}`;
}

/** The number that tells an instance from the others of its process. Takes the instance's id or its registry key. */
export function serialOf(instance: string): string {
  return instance.slice(instance.lastIndexOf("-") + 1);
}

/** Parses a registry record. Returns undefined if it is invalid, so that bad names never reach a subject or a metric label. */
export function parseInfo({
  key,
  value,
}: {
  key: string;
  value: Uint8Array;
}): (InstanceInfo & { readonly lifeline?: unknown }) | undefined {
  try {
    const info = JSON.parse(Buffer.from(value).toString("utf8")) as InstanceInfo;
    token("Agent", info.agent);
    token("Instance", info.instance);
    const valid =
      key === registryKey(info) &&
      Array.isArray(info.capabilities) &&
      info.capabilities.every((name) => typeof name === "string") &&
      Array.isArray(info.repeatable ?? []) &&
      info.weight > 0;
    return valid ? info : undefined;
  } catch {
    return undefined;
  }
}

/** True if an instance's registry record fits into a message. */
export function recordFits(info: InstanceInfo, maxPayload: number): boolean {
  return encodeInfo(info).length + HEADER_BYTES <= maxPayload;
}
