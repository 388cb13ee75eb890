import { decodePayload, stateMachine } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo } from "../../../../test/support/mesh.ts";
import { MachineService, encoded } from "./service.ts";

const fresh = () => ({
  n: 0,
  list: [{ n: 0 }],
  map: new Map([["k", { n: 0 }]]),
  set: new Set<number>(),
  date: new Date(0),
  bytes: new Uint8Array(1),
});
type State = ReturnType<typeof fresh>;

/** `true` counts in place; `false` is refused after `before`. */
function counter(before: (state: State) => unknown) {
  const machine = stateMachine("counter", {
    initial: fresh(),
    command: z.boolean(),
    apply(state, accepted) {
      if (accepted) return { state, result: ++state.n };
      before(state);
      throw new Error("no");
    },
  });
  const service = new MachineService(machine, silent);
  const run = (command: boolean) =>
    decodePayload(
      (decodePayload(service.execute(encoded([encoded(command)]), "a")) as Uint8Array[])[0]!,
    );
  return { service, run };
}

test.each<(state: State) => unknown>([
  (state) => state.n--,
  (state) => Reflect.deleteProperty(state, "n"),
  (state) => structuredClone(state).n + state.n--,
  ({ list }) => list.pop(),
  ({ list }) => list.slice()[0]!.n++,
  ({ map }) => map.get("k")!.n++,
  ({ map }) => Array.from(map.values(), (one) => one.n++),
  ({ set }) => set.has(1) || set.add(1),
  ({ date }) => date.setTime(1),
  ({ bytes }) => bytes[0]!++,
])("a refused command changes nothing: %#", (change) => {
  const { service, run } = counter(change);
  for (const n of upTo(300)) {
    expect(run(true)).toEqual({ result: n + 1 });
    if (n >= 3 && n <= 290) continue;
    expect(run(false)).toMatchObject({ error: { message: "no" } });
  }
  expect(service.state).toEqual({ ...fresh(), n: 300 });
});

test("a refusal that has only read does not copy the state", () => {
  const seen: State[] = [];
  const { run } = counter((state) => seen.push(state) + state.map.get("k")!.n);
  for (const command of [false, true, false]) run(command);
  expect(seen.filter((state) => state === seen[0]).length).toBe(2);
});
