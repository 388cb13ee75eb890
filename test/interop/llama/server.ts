import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../support/free-port.ts";
import { startProcess } from "../../support/processes.ts";
import { tinyModel } from "./tiny-model.ts";

/** scripts/conda.mjs installs it there. */
const FETCHED = join(
  import.meta.dirname,
  "..",
  "..",
  "..",
  ".cache",
  "llama",
  "bin",
  "llama-server",
);
const PROGRAM = process.env["PLEXUS_LLAMA_SERVER"] || (existsSync(FETCHED) ? FETCHED : undefined);

/** For `describe.skipIf`. In CI the tests insist on llama-server. */
export const noLlama = PROGRAM === undefined && process.env["CI"] !== "true";

/** Tokens of a prompt and its answer, and of a text to embed. */
export const CONTEXT = 2_048;
export const BATCH = 256;

export interface LlamaServer extends AsyncDisposable {
  readonly port: number;
  readonly baseUrl: string;
  /** With SIGKILL. */
  kill(): Promise<void>;
}

let model: Buffer | undefined;

/** Starts the real llama-server with the tiny model, on one thread. It dies with this process. */
export async function startLlama(
  options: { port?: number; flags?: readonly string[] } = {},
): Promise<LlamaServer> {
  if (PROGRAM === undefined) throw new Error("There is no llama-server: see CONTRIBUTING.md.");
  const { port = await freePort(), flags = [] } = options;
  const directory = mkdtempSync(join(tmpdir(), "plexus-llama-"));
  const file = join(directory, "tiny.gguf");
  writeFileSync(file, (model ??= tinyModel()));
  const settings = `--host 127.0.0.1 --port ${port} --ctx-size ${CONTEXT} --ubatch-size ${BATCH} --parallel 1 --threads 1 --poll 0 --device none --flash-attn off --jinja --offline --no-webui --embeddings --pooling mean`;
  const server = startProcess([PROGRAM, "--model", file, ...settings.split(" "), ...flags], {
    directory,
    detached: true,
    env: { ...process.env, OMP_NUM_THREADS: "1", MKL_NUM_THREADS: "1" },
  });
  const ended = server.exited.finally(() => rmSync(directory, { recursive: true, force: true }));
  const kill = async (): Promise<void> => void (await Promise.all([server.kill(), ended]));
  while (!(await isReady(port))) {
    if ((server.child.exitCode ?? server.child.signalCode) !== null) {
      const { stdout, stderr } = await server.result;
      throw new Error(`llama-server did not start:\n${(stdout + stderr).slice(-4_000)}`);
    }
    await sleep(25);
  }
  return { port, baseUrl: `http://127.0.0.1:${port}/v1`, kill, [Symbol.asyncDispose]: kill };
}

function isReady(port: number): Promise<boolean> {
  return fetch(`http://127.0.0.1:${port}/health`).then(
    async (response) => (await response.text()).includes('"ok"'),
    () => false,
  );
}
