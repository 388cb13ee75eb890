import { afterAll, beforeAll, beforeEach, describe } from "vitest";
import { useModel } from "../../e2e/page-models.ts";
import { startEmbeddings } from "../../support/embeddings.ts";
import { testPage } from "../../support/page.ts";
import { skipsPostgres, usePostgres } from "../../support/postgres.ts";

describe.skipIf(skipsPostgres)("the recipe for retrieval", () => {
  const stack = new AsyncDisposableStack();
  let database: string;
  let embeddings: string;
  // The model quotes whatever it is given, so the output shows what pgvector has found.
  const model = useModel(({ messages }) => {
    const asked = JSON.parse(messages.at(-1)!.text) as { passages: { id: string; body: string }[] };
    return { kind: "reply", text: asked.passages.map(({ id, body }) => `${body} [${id}]`).join() };
  });

  beforeAll(async () => {
    database = await usePostgres(stack);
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
