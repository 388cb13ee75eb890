import type { MeshError } from "@plexus/core";
import type { ModelServer } from "@plexus/testing";
import { beforeEach, expect, test } from "vitest";
import { deployment, useModels } from "../../../../test/support/models.ts";
import { GATEWAY_ANSWERS } from "../../../../test/support/gateway-answers.ts";
import {
  PROVIDER_ANSWERS,
  type Provider,
  type ProviderAnswer,
} from "../../../../test/support/provider-answers.ts";
import { FAILURES } from "../base/failure.ts";

const models = useModels();
let main: ModelServer;
let spare: ModelServer;

beforeEach(async () => {
  [main, spare] = [await models.server(), await models.server()];
});

/** `main` speaks as this provider does; `spare` is there if it cannot answer. */
function open(provider: Provider, withSpare: boolean) {
  const path = provider === "google" ? "v1beta" : "v1";
  const baseUrl = `http://127.0.0.1:${main.port}/${path}`;
  const own = deployment(main, {
    provider,
    baseUrl,
    timeout: "10s",
    breaker: { minimumCalls: 50 },
  });
  const fallback = withSpare ? ["spare"] : [];
  return models.open({
    groups: {
      desk: { deployments: [own], fallback, attempts: 1 },
      ...(withSpare ? { spare: { deployments: [deployment(spare, { id: "spare" })] } } : {}),
    },
  });
}

test.each<ProviderAnswer>([...PROVIDER_ANSWERS, ...GATEWAY_ANSWERS])(
  "%s answers %i: %s (%j)",
  async (provider, status, kind, body, headers = {}) => {
    const { code, retryable, fallback, locks } = FAILURES[kind];
    main.always({ kind: "exact", status, headers, body });

    const alone = await open(provider, false);
    const error = (await alone
      .generate("desk", "Hello", { wait: 0 })
      .catch((e: unknown) => e)) as MeshError;
    expect(error).toMatchObject({ code, retryable, details: { kind, model: "main" } });
    expect(error.message.length).toBeLessThan(700);

    const both = await open(provider, true);
    const ask = () => both.generate("desk", "Hello", { wait: 0 }).catch((e: unknown) => e);
    expect(await ask()).toMatchObject(fallback ? { model: "spare" } : { code });
    expect(spare.count).toBe(fallback ? 1 : 0);
    const asked = main.count;
    await ask();
    // Left alone only if an operator has to mend it, or if it has too much to do.
    const busy = kind === "rateLimit" || status === 503 || status === 529;
    expect(main.count > asked).toBe(!locks && !busy);
  },
);

test("a refusal by Pydantic names its field", async () => {
  const detail = [{ type: "missing", loc: ["body", "tools", 0, "name"], msg: "Field required" }];
  main.always({ kind: "exact", status: 422, headers: {}, body: { detail } });
  const llm = await open("mistral", false);
  await expect(llm.generate("desk", "Hello")).rejects.toThrow(
    "Field required (at body.tools.0.name)",
  );
});
