// Forgeries that take more care than chance has: each is one step from a message that is accepted.
import { Replica, type Message } from "@plexus/core/pbft";
import { expect, test } from "vitest";
import { History, idealNotaries } from "./ideal.ts";

const group = {
  replicas: ["a", "b", "c", "d"],
  liars: 1,
  checkpointEvery: 2,
  pipeline: 1,
  sessions: 2,
  partBytes: 100,
};
const by = idealNotaries();
const ignore = (): void => undefined;

function after(...messages: Message[]) {
  const history = new History();
  const replica = new Replica(
    group,
    by("d"),
    history,
    { store: ignore, send: ignore, reply: ignore, notice: ignore },
    [],
  );
  for (const message of messages) replica.receive(message);
  return { log: replica.log, waiting: replica.waiting, history: history.text };
}

const proof = (view: number, digest: string, primary: string, backups: string[], seq = 2) => ({
  prePrepare: by(primary).sign({ type: "pre-prepare", view, seq, digest }),
  prepares: backups.map((name) => by(name).sign({ type: "prepare", view, seq, digest })),
});
const leaves = (name: string, prepared: ReturnType<typeof proof>[] = [], view = 2) =>
  by(name).sign({ type: "view-change", view, stable: [], prepared });
const newView = (viewChanges: ReturnType<typeof leaves>[], digests: string[], from = "c") =>
  by(from).sign({
    type: "new-view",
    view: 2,
    viewChanges,
    prePrepares: digests.map((digest, at) =>
      by(from).sign({ type: "pre-prepare", view: 2, seq: at + 1, digest }),
    ),
  });
const request = (session: string, timestamp: number) =>
  by("ann").sign({ type: "request", session, timestamp, operation: Buffer.from(session) });

const a = leaves("a", [proof(0, "old", "a", ["b", "c"])]);
const b = leaves("b", [proof(1, "new", "b", ["a", "c"])]);
const c = leaves("c");
const resting = (on: ReturnType<typeof proof>, digests = ["", "x"]) =>
  newView([leaves("a", [on]), leaves("b"), c], digests);

test("a backup enters a view that keeps what was prepared last, and fills gaps with null requests", () => {
  expect(after(newView([a, b, c], ["", "new"])).log.view).toBe(2);
  expect(after(newView([b, a, c], ["", "new"])).log.view).toBe(2);
  expect(after(resting(proof(0, "x", "a", ["b", "c"]))).log.view).toBe(2);
});

test.each(
  Object.entries({
    "prefers an older proof": newView([a, b, c], ["", "old"]),
    "leaves out a prepared batch": newView([a, b, c], [""]),
    "fills a gap with a batch": newView([a, b, c], ["x", "new"]),
    "is not its primary's": newView([a, b, c], ["", "new"], "a"),
    "has no quorum": newView([b, c], ["", "new"]),
    "counts a replica twice": newView([b, c, c], ["", "new"]),
    "counts a client": newView([b, c, leaves("ann")], ["", "new"]),
    "counts a view change for another view": newView([leaves("a", [], 1), b, c], ["", "new"]),
    "strips the proofs of another replica": newView([a, { ...b, prepared: [] }, c], ["", "old"]),
    "counts a primary's prepare": resting(proof(0, "x", "a", ["a", "b"])),
    "rests on a backup's pre-prepare": resting(proof(0, "x", "b", ["a", "c"])),
    "rests on a proof of itself": resting(proof(2, "x", "c", ["a", "b"])),
    "reaches above the high watermark": resting(proof(0, "x", "a", ["b", "c"], 5), [
      "",
      "",
      "",
      "",
      "x",
    ]),
  }),
)("a backup refuses a new view that %s", (_, message) => {
  expect(after(message).log.view).toBe(0);
});

test("a flood from one replica and one client changes no view, and takes bounded memory", () => {
  const flood = Array.from({ length: 1_000 }, (_, n) => [
    by("a").sign({ type: "commit", view: n, seq: n % 50, digest: `d${n}` }),
    leaves("a", [], n),
    request(`s${n}`, 1),
  ]);
  const { log, waiting } = after(...flood.flat());
  expect([...log.slots.values()].map(({ commits }) => commits.size)).toEqual([1, 1, 1, 1]);
  expect({ view: log.view, waiting }).toEqual({ view: 0, waiting: 4 });
});

test("a request is not executed again after its session was forgotten, and that session can continue", () => {
  const batch = [
    request("A", 1),
    request("B", 2),
    request("C", 3),
    request("A", 1),
    request("D", 4),
    request("B", 5),
  ];
  const commits = ["a", "b", "c"].map((name) =>
    by(name).sign({ type: "commit", view: 0, seq: 1, digest: by(name).digest(batch) }),
  );
  expect(after({ type: "decision", commits }, { type: "contents", seq: 1, batch }).history).toBe(
    "ABCDB",
  );
});
