import {
  createCipheriv,
  createDecipheriv,
  createHash,
  randomBytes,
  type KeyObject,
} from "node:crypto";
import { readFileSync, readlinkSync } from "node:fs";
import { isIP, type NetConnectOpts } from "node:net";
import { hostname } from "node:os";

/*
 * A lifeline is an idle connection from a watcher straight to the process of an instance. The instance never closes it without saying
 * goodbye, so an end without a goodbye comes from the kernel, and proves that the process has died. This file has the formats that
 * both ends share. docs/internals/task.md gives the reasons.
 */

/** The address at which an instance accepts crash-detection connections (lifelines). Stored in the instance's registry record. */
export interface LifelineAddress {
  /** A secret of 32 random bytes in hex, which authenticates watchers and encrypts the messages. */
  readonly key: string;
  /** A random id of the instance's process. */
  readonly process: string;
  /** A machine id, which is equal for processes that share a kernel and a network namespace. */
  readonly machine: string;
  /** The name of an abstract Unix socket, which only Linux has. */
  readonly socket?: string;
  /** The address of the HTTP server for health probes, which also accepts crash-detection connections. */
  readonly tcp?: { readonly host: string; readonly port: number };
}

/** One line from the instance to a watcher. */
export type LifelineMessage =
  /** `peer` is the watcher's address and port as the instance sees them. */
  | { readonly type: "hello"; readonly peer: string }
  /** The ack subjects of the task deliveries that the instance has taken and released since the last message. */
  | { readonly type: "tasks"; readonly taken: string[]; readonly released: string[] }
  | { readonly type: "goodbye" };

/** TCP keep-alive delay, to detect a peer machine that has vanished. Such a failure is no evidence that the instance has died. */
export const KEEP_ALIVE_MS = 30_000;

const IV_BYTES = 12;
const TAG_BYTES = 16;
const HEX = /^[\da-f]{16,64}$/;

let encrypted = 0;
let identity: { process: string; machine: string; hasSockets: boolean } | undefined;

/** This process and its machine. `hasSockets` is true if all processes with the same `machine` share their abstract sockets. */
export function here(): NonNullable<typeof identity> {
  if (identity !== undefined) return identity;
  const namespace = networkNamespace();
  const machine = digest(`${hostname()} ${namespace}`);
  const hasSockets = namespace !== undefined;
  return (identity = { process: randomBytes(8).toString("hex"), machine, hasSockets });
}

/** The address in another process's record; undefined if it is missing or malformed. */
export function readAddress(value: unknown): LifelineAddress | undefined {
  const { key, process, machine, socket, tcp } = (value ?? {}) as LifelineAddress;
  const names = [key, process, machine, socket ?? machine];
  if (!names.every((name) => typeof name === "string" && HEX.test(name))) return undefined;
  const isPort = Number.isInteger(tcp?.port) && tcp!.port > 0 && tcp!.port < 65_536;
  const isValid = tcp === undefined || (isPort && typeof tcp.host === "string" && isIP(tcp.host));
  return isValid && key.length === 64 ? (value as LifelineAddress) : undefined;
}

/** How this process can connect to the address. Undefined if it cannot, or if the address is in this process. */
export function routeTo(address: LifelineAddress): NetConnectOpts | undefined {
  const { process, machine, socket, tcp } = address;
  if (process === here().process) return undefined;
  const isLocal = machine === here().machine;
  if (isLocal && socket !== undefined) return { path: socketPath(socket) };
  if (tcp === undefined || (!isLocal && ["127.0.0.1", "::1"].includes(tcp.host))) return undefined;
  return { host: tcp.host, port: tcp.port };
}

export function socketPath(name: string): string {
  return `\0plexus-${name}`;
}

/** The target of the HTTP CONNECT request that opens a crash-detection connection to an instance. */
export function targetOf(key: string): string {
  return `${digest(key)}:1`;
}

/** One end of a connection as text. A server that listens on IPv6 reports IPv4 addresses with a prefix. */
export function endpoint(address: string | undefined, port: number | undefined): string {
  return `${address?.replace(/^::ffff:/, "")} ${port}`;
}

/** Encrypts a message, because ack subjects name tenants and the connection has no TLS. */
export function encodeMessage(message: LifelineMessage, key: KeyObject): string {
  // Only the process that has drawn a key encrypts with it, so its count never repeats a nonce.
  const iv = Buffer.alloc(IV_BYTES);
  iv.writeUIntBE(++encrypted, 0, 6);
  const cipher = createCipheriv("aes-256-gcm", key, iv);
  const body = [cipher.update(JSON.stringify(message), "utf8"), cipher.final()];
  return `${Buffer.concat([iv, cipher.getAuthTag(), ...body]).toString("base64")}\n`;
}

/** Decrypts a message. Returns undefined if the line was not encrypted with this key. */
export function decodeMessage(line: string, key: KeyObject): LifelineMessage | undefined {
  try {
    const bytes = Buffer.from(line, "base64");
    const iv = bytes.subarray(0, IV_BYTES);
    const options = { authTagLength: TAG_BYTES };
    const cipher = createDecipheriv("aes-256-gcm", key, iv, options);
    cipher.setAuthTag(bytes.subarray(IV_BYTES, IV_BYTES + TAG_BYTES));
    const body = [cipher.update(bytes.subarray(IV_BYTES + TAG_BYTES)), cipher.final()];
    return JSON.parse(Buffer.concat(body).toString()) as LifelineMessage;
  } catch {
    return undefined;
  }
}

function digest(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 24);
}

/** Identifies this kernel boot and network namespace. Returns undefined without Linux's /proc. */
function networkNamespace(): string | undefined {
  try {
    const boot = readFileSync("/proc/sys/kernel/random/boot_id", "utf8");
    return `${boot} ${readlinkSync("/proc/self/ns/net")}`;
  } catch {
    return undefined;
  }
}
