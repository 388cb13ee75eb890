import { onTestFinished, vi } from "vitest";

export async function onManualClock<T extends object>(start: () => Promise<T>): Promise<T> {
  vi.useFakeTimers({
    toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance"],
  });
  onTestFinished(() => void vi.useRealTimers());
  for (const running = start(); ;) {
    const outcome = await Promise.race([running, vi.runAllTimersAsync().then(() => undefined)]);
    if (outcome) return outcome;
  }
}
