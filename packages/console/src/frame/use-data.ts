import { signal } from "@preact/signals";
import { useLayoutEffect, useState } from "preact/hooks";
import { call, type Input, type Named, type Output, type Problem } from "./api.ts";

/** The last answer stays while the next is on its way, and when a refresh fails. */
export interface Data<T> {
  readonly data?: T | undefined;
  readonly error?: Problem | undefined;
  /** The answer belongs to an earlier input. */
  readonly stale?: boolean;
}

/** False: the viewer has paused the refreshing. */
export const live = signal(true);
const round = signal(0);
/** Answers that the page is waiting for. Reading on in a long list would hold them up, so it gives way for a moment. */
const awaited = new Set<Promise<unknown>>();
const GIVE_WAY_MS = 500;

/** Loads everything on the page again. */
export function refresh(): void {
  round.value++;
}
document.addEventListener("visibilitychange", () => !document.hidden && live.value && refresh());

/**
 * The answer of a route, kept fresh while the tab is visible; slow answers are asked for less often.
 * @param input undefined: nothing is asked
 * @param everyMs 0: only once, and after actions
 */
export function useData<N extends Named<"read">>(
  name: N,
  input: Input<N> | undefined,
  everyMs = 2_000,
): Data<Output<N>> {
  const key = name + JSON.stringify(input);
  const [state, setState] = useState<Data<Output<N>> & { key?: string }>({});
  // Before the paint, for which the request need not wait.
  useLayoutEffect(() => {
    if (input === undefined) return undefined;
    const left = new AbortController();
    let timer: number | undefined;
    const load = async (isFirst = false) => {
      const began = performance.now();
      const answer = call(name, input, left.signal).then(
        (data) => ({ data, error: undefined }),
        (error: Problem) => ({ error }),
      );
      if (isFirst) awaited.add(answer);
      const next = await answer;
      awaited.delete(answer);
      if (left.signal.aborted) return;
      setState((last) => ({ ...(last.key === key && last), ...next, key }));
      const isPart = (next as { data?: { reading?: unknown } }).data?.reading === true;
      if (isPart && isFirst) {
        await Promise.race([
          Promise.all(awaited),
          new Promise((go) => setTimeout(go, GIVE_WAY_MS)),
        ]);
        if (left.signal.aborted) return;
      }
      const wait = isPart
        ? 50
        : Math.max(everyMs, Math.min(10_000, 4 * (performance.now() - began)));
      if (everyMs > 0)
        timer = window.setTimeout(
          () => (isPart || live.value) && !document.hidden && void load(),
          wait,
        );
    };
    void load(true);
    return () => {
      left.abort();
      clearTimeout(timer);
    };
  }, [key, everyMs, round.value]);
  return input === undefined ? {} : { ...state, stale: state.key !== key };
}
