import { MeshError } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { silent } from "../../../../../test/support/mesh.ts";
import { Scope } from "../handler-context.ts";
import { runHandler } from "./run-handler.ts";

test("a check for a shared service records that an earlier execution was lost", async () => {
  const scope = new Scope({ id: "a" } as never, Infinity, silent);
  const refusal = new MeshError("RATE_LIMITED", "Not yet.");
  const [handler, keepFirst] = [vi.fn<() => void>(), vi.fn<() => void>()];
  scope.work = { refusal } as never;
  scope.repeatable = { owner: "desk", handler: "desk.pay", past: "lost" };
  scope.recorded = {
    load: vi.fn<() => void>(),
    threw: vi.fn<() => void>(),
    earlier: () => [],
    keepFirst,
  } as never;
  expect(await runHandler(scope, handler, null)).toEqual({ error: refusal });
  expect(handler).not.toHaveBeenCalled();
  expect(keepFirst.mock.calls).toMatchObject([[expect.any(String), { counts: [["@lost", 1]] }]]);
});
