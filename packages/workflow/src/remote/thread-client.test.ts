import { ByteCache, MeshError } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { graphContract } from "./graph-contract.ts";
import { ThreadClient } from "./thread-client.ts";

/** Gives a command to owners of which the first answers `CANCELED` with this message. */
function command(message: string): Promise<unknown> {
  const stop = vi
    .fn<() => Promise<boolean>>()
    .mockRejectedValueOnce(new MeshError("CANCELED", message));
  const mesh = { connected: true, get: () => ({ stop: stop.mockResolvedValue(true) }) };
  const client = new ThreadClient(mesh, graphContract("g"));
  return client.command("t", "stop", null);
}

test("a command that was canceled is not repeated", async () => {
  await expect(command("The caller gave up.")).rejects.toMatchObject({ code: "CANCELED" });
});

test("a command is repeated for as long as its owner waits for memory", async () => {
  let minutes = 0;
  using clock = vi.spyOn(performance, "now");
  clock.mockImplementation(() => minutes * 60_000);
  const send = async (): Promise<number> => {
    if (++minutes === 4) return minutes;
    throw new MeshError("OVERLOADED", "No room.", { details: { waitsFor: "memory" } });
  };
  const client = new ThreadClient({ connected: true, get: () => ({ send }) }, graphContract("g"));
  expect(await client.command("t", "send", null)).toBe(4);
});

test("a caller asks again if the reply that it shares leaves out another caller's items", async () => {
  const omitted = [{ key: "notes", length: 1, digest: "of another caller" }];
  const shortened = { output: { notes: ["b"] }, interrupts: [], omitted };
  const whole = { status: "completed", output: { notes: ["a", "b"] } };
  const send = vi
    .fn<() => Promise<object>>()
    .mockResolvedValueOnce({ shortened })
    .mockResolvedValueOnce(whole);
  const { lists } = new ThreadClient({ get: () => ({}) }, graphContract("g"));
  lists.keep("t", { notes: ["c".repeat(5_000)] });
  expect(await lists.ask("t", send)).toEqual(whole);
});

test("a held list takes no more memory than its cache counts", () => {
  using set = vi.spyOn(ByteCache.prototype, "set");
  const { lists } = new ThreadClient({ get: () => ({}) }, graphContract("g"));
  lists.keep("t", { notes: ["c".repeat(3_000)] });
  const [, kept, counted] = set.mock.lastCall!;
  expect((kept as [{ bytes: Uint8Array }])[0].bytes.buffer.byteLength).toBe(counted);
});
