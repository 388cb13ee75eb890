import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { startPostgres } from "../bench/durable/postgres.ts";
import { Server } from "../bench/durable/server.ts";

const run = promisify(execFile);
const own = process.env["PLEXUS_POSTGRES_BIN"];
const cached = join(import.meta.dirname, "..", "..", ".cache", "postgres");
const isMissing = !own && !existsSync(cached);

/** In CI, a test fails without PostgreSQL, instead of being skipped. */
export const skipsPostgres = isMissing && process.env["CI"] !== "true";

/** Starts a PostgreSQL that ends with the stack, and returns its URL. */
export async function usePostgres(stack: AsyncDisposableStack): Promise<string> {
  const server = stack.use(new Server());
  return (await startPostgres(server, await programsFor(server))).url;
}

/** Under root the server runs as `nobody`, who may be unable to read the clone, and so gets a copy. */
async function programsFor({ folder }: Server): Promise<string> {
  if (isMissing) throw new Error("There is no PostgreSQL with pgvector: see CONTRIBUTING.md.");
  if (own) return own;
  if (process.getuid?.() !== 0) return join(cached, "bin");
  const copy = join(folder, "postgres");
  // The programs contain their own path, which micromamba rewrites.
  await run("micromamba", ["create", "-y", "--always-copy", "-p", copy, "--clone", cached]);
  await run("chmod", ["-R", "a+rX", copy]);
  return join(copy, "bin");
}
