import { expect, onTestFinished, test, vi } from "vitest";
import { CONFIRM_MS } from "./conditions.ts";
import { ReplicaReads } from "./replica-reads.ts";

const never = (): Promise<string> => new Promise(() => undefined);

test("a read that one replica does not answer is asked for in another way, and then in that one at once", async () => {
  const reads = new ReplicaReads();
  const hangs = vi.fn<() => Promise<string>>(never);
  const works = vi.fn<() => Promise<string>>(async () => "found");
  expect(await reads.read(hangs, works)).toBe("found");
  expect(await reads.read(hangs, works)).toBe("found");
  expect(hangs).toHaveBeenCalledTimes(1);
  expect(works).toHaveBeenCalledTimes(2);
});

test("a read with one way only is repeated until a replica answers", async () => {
  const replicas = [never, never, async () => "found"];
  const read = vi.fn<() => Promise<string>>(() => replicas.shift()!());
  expect(await new ReplicaReads().read(read)).toBe("found");
  expect(read).toHaveBeenCalledTimes(3);
});

test("a read that is answered or refused is not repeated", async () => {
  vi.useFakeTimers();
  try {
    const reads = new ReplicaReads();
    const answered = vi.fn<() => Promise<string>>(async () => "found");
    const refused = vi.fn<() => Promise<string>>(async () => Promise.reject(new Error("refused")));
    expect(await reads.read(answered)).toBe("found");
    await expect(reads.read(refused, answered)).rejects.toThrow("refused");
    await vi.advanceTimersByTimeAsync(10_000);
    expect(answered).toHaveBeenCalledTimes(1);
    expect(refused).toHaveBeenCalledTimes(1);
  } finally {
    vi.useRealTimers();
  }
});

test("a read makes nine attempts before its first one times out, and four in its first second", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const hangs = vi.fn<() => Promise<string>>(never);
  void new ReplicaReads().read(hangs);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(hangs).toHaveBeenCalledTimes(4);
  await vi.advanceTimersByTimeAsync(CONFIRM_MS - 1_000);
  expect(hangs).toHaveBeenCalledTimes(9);
});
