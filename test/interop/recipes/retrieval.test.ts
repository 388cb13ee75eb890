import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, describe } from "vitest";
import { startPostgres } from "../../bench/durable/postgres.ts";
import { Server } from "../../bench/durable/server.ts";
import { useModel } from "../../e2e/page-models.ts";
import { startEmbeddings } from "../../support/embeddings.ts";
import { testPage } from "../../support/page.ts";

const run = promisify(execFile);
const own = process.env["PLEXUS_POSTGRES_BIN"];
const cached = join(import.meta.dirname, "..", "..", "..", ".cache", "postgres");
const isMissing = !own && !existsSync(cached);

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

describe.skipIf(isMissing && process.env["CI"] !== "true")("the recipe for retrieval", () => {
  const stack = new AsyncDisposableStack();
  let database: string;
  let embeddings: string;
  // The model quotes whatever it is given, so the output shows what pgvector has found.
  const model = useModel(({ messages }) => {
    const asked = JSON.parse(messages.at(-1)!.text) as { passages: { id: string; body: string }[] };
    return { kind: "reply", text: asked.passages.map(({ id, body }) => `${body} [${id}]`).join() };
  });

  beforeAll(async () => {
    const server = stack.use(new Server());
    database = (await startPostgres(server, await programsFor(server))).url;
  });
  beforeEach(async () => {
    embeddings = (await startEmbeddings()).url;
  });
  afterAll(() => stack.disposeAsync());

  testPage("docs/recipes/retrieval.md", 1, {
    env: () => ({
      DATABASE_URL: database,
      ANTHROPIC_BASE_URL: model(),
      ANTHROPIC_API_KEY: "key",
      OPENAI_BASE_URL: embeddings,
      OPENAI_API_KEY: "key",
    }),
  });
});
