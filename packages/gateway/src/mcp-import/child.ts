import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { type Stream, PassThrough } from "node:stream";
import {
  ReadBuffer,
  serializeMessage,
  type JSONRPCMessage,
  type Transport,
} from "@modelcontextprotocol/client";
import { StdioClientTransport, getDefaultEnvironment } from "@modelcontextprotocol/client/stdio";
import { MeshError, quote, settledWithin } from "@plexus/core";
import type { McpServer } from "./options.ts";

interface Program {
  readonly command: string;
  readonly args: string[];
  readonly env: Record<string, string>;
  readonly cwd: string;
}

const SHELL = "/bin/sh";
const GRACE_MS = 500;
const GONE_MS = 3_000;
const MAX_UNREAD_BYTES = 64 * 1_024 * 1_024;

/**
 * A shell script that execs the program and leaves a watcher in its process group. Only the gateway holds the other end of descriptor 3.
 * When that closes, even through `kill -9`, the watcher kills the group. The program and its arguments are never parsed as shell text.
 */
const TETHER = `(trap '' TERM; read line <&3; kill -s TERM -- -$$; sleep 2; kill -s KILL -- -$$) </dev/null >/dev/null 2>&1 &
exec "$@" 3<&-`;

/** The transport to a server that the gateway starts. */
export function childTransport(server: McpServer, onStderr: (text: string) => void): Transport {
  const { command, args = [], cwd = process.cwd() } = server;
  if (!existsSync(cwd)) throw new MeshError("INVALID_INPUT", `There is no folder ${quote(cwd)}.`);
  const env = getDefaultEnvironment();
  for (const [name, value] of Object.entries(server.env ?? {}))
    if (value !== undefined) env[name] = value;
  const program = { command: command!, args, env, cwd };
  const transport = existsSync(SHELL)
    ? new TetheredChild(program)
    : new StdioClientTransport({ ...program, stderr: "pipe" });
  const stderr: Stream = transport.stderr!;
  stderr.on("data", (chunk: Buffer) => onStderr(chunk.toString()));
  return transport;
}

/** A stdio transport whose child dies with the gateway. The SDK recognizes a child process transport by `stderr` and `pid`. */
class TetheredChild implements Transport {
  readonly stderr = new PassThrough();
  onclose?: Transport["onclose"];
  onerror?: Transport["onerror"];
  onmessage?: Transport["onmessage"];
  readonly #program: Program;
  readonly #buffer = new ReadBuffer();
  #child: ChildProcessWithoutNullStreams | undefined;
  #gone: Promise<unknown> = Promise.resolve();

  constructor(program: Program) {
    this.#program = program;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  async start(): Promise<void> {
    const { command, args, env, cwd } = this.#program;
    const child = spawn(SHELL, ["-c", TETHER, "plexus", command, ...args], {
      env,
      cwd,
      detached: true,
      stdio: ["pipe", "pipe", "pipe", "pipe"],
    });
    await once(child, "spawn");
    this.#child = child;
    this.#gone = new Promise((resolve) => child.once("close", resolve));
    void this.#gone.then(() => this.onclose?.());
    child.once("exit", () => void this.close());
    for (const pipe of child.stdio) pipe?.on("error", (error: Error) => this.onerror?.(error));
    child.stderr.pipe(this.stderr);
    child.stdout.on("data", (chunk: Buffer) => this.#read(chunk));
  }

  async send(message: JSONRPCMessage): Promise<void> {
    const input = this.#child?.stdin;
    if (!input?.writable || input.writableLength > MAX_UNREAD_BYTES)
      throw new Error("The server does not read its input.");
    input.write(serializeMessage(message));
  }

  async close(): Promise<void> {
    const child = this.#child;
    if (child === undefined) return;
    child.stdin.end();
    if (child.exitCode === null && child.signalCode === null)
      await settledWithin(once(child, "exit"), GRACE_MS);
    child.stdio[3]!.destroy();
    if (await settledWithin(this.#gone, GONE_MS)) return;
    child.kill("SIGKILL");
    for (const pipe of child.stdio) pipe?.destroy();
  }

  #read(chunk: Buffer): void {
    try {
      this.#buffer.append(chunk);
    } catch (error) {
      this.stderr.emit("data", (error as Error).message);
      this.#child!.stdout.destroy();
      return void this.close();
    }
    for (;;) {
      try {
        const message = this.#buffer.readMessage();
        if (message === null) return;
        this.onmessage?.(message);
      } catch (error) {
        this.onerror?.(error as Error);
      }
    }
  }
}
