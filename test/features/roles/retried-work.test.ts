import { entity, journal, role } from "@plexus/core";
import { END, START, StateGraph, hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const PATIENT = { timeout: 60_000, interval: 300 };

test("a role that only hosts work keeps its dead letters, and starts each again", async () => {
  const done: string[] = [];
  let isBroken = true;
  const work = (what: string): undefined => {
    if (isBroken) throw new Error("broken");
    done.push(what);
  };
  const commands = { ring: { input: z.string(), output: z.void() } };
  const Bell = entity("bell", {
    state: z.null(),
    initial: null,
    events: {},
    fold: {},
    commands,
    partitions: 1,
  });
  const Log = journal("log", { events: { noted: z.null() } });
  const what = z.string().refine((text) => text === "run" || !isBroken);
  const graph = new StateGraph({ what }, { name: "chores" })
    .addNode("do", (state) => work(state.what) ?? {})
    .addEdge(START, "do")
    .addEdge("do", END)
    .compile();
  const roles = [
    role("host", { hosts: [Bell, graph], follows: [{ source: Log, name: "sum" }] }),
    role("planner", { schedules: [graph] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const { admin } = secured;
  const host = await secured.join("host", "host");
  await Promise.all([host.host(Bell, { ring: work }), hostGraph(host, graph)]);
  await using _ = (await secured.join("planner", "planner")).schedules.serve();
  const on = { noted: () => work("projection") ?? 1 };
  const project = () => host.project(Log, { name: "sum", store: "bucket", initial: 0, on });
  const projection = await project();

  await admin.get(Bell, "door").ring.send("command");
  await admin.journal(Log).append("k", { type: "noted", data: null });
  for (const name of ["run", "schedule"])
    await admin.schedules.set(name, { graph: "chores", at: Date.now(), input: { what: name } });
  const { deadLetters } = admin.tasks;
  const kinds = async () => (await deadLetters.list()).map((one) => one.capability).toSorted();
  await expect.poll(kinds, PATIENT).toEqual(["command", "follower", "run", "schedule"]);

  isBroken = false;
  await projection.stop();
  await project();
  await expect.poll(kinds, PATIENT).not.toContain("follower");
  for (const { id } of await deadLetters.list()) await deadLetters.retry(id);
  await expect
    .poll(() => done.toSorted(), PATIENT)
    .toEqual(["command", "projection", "run", "schedule"]);
}, 180_000);
