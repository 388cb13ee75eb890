import { entity } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { apiError } from "../../transport/jetstream/error.ts";
import { LeaseStore } from "../../transport/stores/lease-store.ts";

const t = useMeshes();
const Cell = entity("cell", {
  state: z.number(),
  initial: 7,
  events: {},
  fold: {},
  commands: { read: { input: z.null(), output: z.number() } },
});

test("the first host of an entity starts although another write of its layout is still under way", async () => {
  const mesh = await t.join();
  const error = { code: 400, err_code: 10_164, description: "wrong last sequence" };
  const write = vi.spyOn(LeaseStore.prototype, "write");
  write.mockRejectedValueOnce(apiError("layout", JSON.stringify({ error })));
  await mesh.host(Cell, { read: (_, { state }) => state });
  expect(write.mock.calls.slice(0, 2).map(([key]) => key)).toEqual(["shards.cell", "shards.cell"]);
});
