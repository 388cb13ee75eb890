import { onTestFinished } from "vitest";

const GLOBAL = Symbol.for("undici.globalDispatcher.2");

/** Until the test ends, `fetch` gives up after so many milliseconds of silence. They stand for its five minutes. */
export function limitFetch(ms: number): void {
  void globalThis.Response; // loads undici, and with it the dispatcher
  const globals = globalThis as unknown as Record<symbol, object>;
  const before = globals[GLOBAL]!;
  const Dispatcher = before.constructor as new (limits: object) => object;
  globals[GLOBAL] = new Dispatcher({ headersTimeout: ms, bodyTimeout: ms });
  onTestFinished(() => void (globals[GLOBAL] = before));
}
