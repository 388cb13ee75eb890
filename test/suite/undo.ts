import { afterAll, vi } from "vitest";

// Files that share a worker must not find what an earlier one has stubbed.
afterAll(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
});
