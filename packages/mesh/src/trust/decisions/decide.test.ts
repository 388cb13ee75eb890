import { MeshError, agent, type DecideOptions, type VoterContext } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { fired, useMeshes } from "../../../../../test/support/mesh.ts";
import { verifyDecision } from "./offline.ts";

const meshes = useMeshes();
const [yes, no] = [() => "yes", () => "no"];
const never = (_: unknown, { signal }: VoterContext) => fired(signal);
const choices = ["yes", "no"];

test("it ends when the result is certain, and cancels the agent that is still thinking", async () => {
  const mesh = await meshes.join();
  const text = { input: z.string(), output: z.string() };
  const Juror = agent("juror", { capabilities: { quick: text, slow: text } });
  const canceled = Promise.withResolvers<unknown>();
  await mesh.host(Juror, {
    quick: () => " Yes",
    slow: (_, { signal }) => fired(signal).then(canceled.resolve).then(no),
  });
  const judge = vi.fn<() => string>(no);
  const voters = {
    "a.*": { agent: Juror, capability: "slow" },
    b: { agent: "juror", capability: "quick" },
    c: () => ({ answer: "yes", why: "fine", confidence: 99 }),
  };
  const decision = await mesh.decide("Ship?", { voters, choices, judge, id: "ü >" });
  expect(decision).toMatchObject({
    value: "yes",
    votes: [{ state: "unneeded" }, { answer: "yes" }, { why: "fine", weight: 1 }],
  });
  await canceled.promise;
  expect(judge).not.toHaveBeenCalled();
  expect(await (await meshes.join()).decisions.get("ü >")).toEqual(decision);
});

test("a schema makes equal answers of different spellings", async () => {
  const schema = z.object({ city: z.string().toLowerCase(), on: z.coerce.date() });
  const voters = {
    a: () => ({ city: "OSLO", on: 0 }),
    b: () => ({ on: "1970-01-01", city: "Oslo", more: 1 }),
    c: () => 7,
  };
  const { value } = await (await meshes.join()).decide("Where?", { voters, schema });
  expect(value).toEqual({ city: "oslo", on: new Date(0) });
});

test("failures and silence leave no quorum; only then the judge is asked, and sees the votes", async () => {
  const mesh = await meshes.join();
  const voters = { a: yes, b: () => "maybe", c: { agent: "gone", capability: "x" } };
  const judged = await mesh.decide("?", {
    voters,
    choices,
    judge: (_, { votes }) => votes![0]!.answer,
  });
  expect(judged).toMatchObject({ value: "yes", reason: "judge" });
  const silent = await mesh.decide("?", { voters: { never }, deadline: 50 });
  expect(silent).toMatchObject({
    status: "undecided",
    reason: "no-quorum",
    votes: [{ state: "absent" }],
  });
  for (const { proof } of [judged, silent]) expect(verifyDecision(proof).problems).toEqual([]);
  expect(await mesh.decisions.list()).toEqual([silent, judged]);
});

test("an asker that leaves costs no voter its seat, and a voter's error is no veto", async () => {
  const [first, mesh] = [await meshes.join(), await meshes.join()];
  const Juror = agent("juror", {
    capabilities: { vote: { input: z.string(), output: z.string() } },
  });
  await mesh.host(Juror, { vote: () => first.close().then(yes) });
  await first.agents.waitFor(Juror);
  const voters = {
    a: { agent: Juror, capability: "vote" },
    b: () => Promise.reject(new MeshError("NOT_CONNECTED", "So it says.")),
  };
  const options = { id: "l", voters, quorum: 1 };
  await expect(first.decide("?", options)).rejects.toBeInstanceOf(MeshError);
  expect((await mesh.decide("?", options)).value).toBe("yes");
});

test("askers that race with different answers get one result", async () => {
  const askers = [await meshes.join(), await meshes.join()];
  for (let n = 0; n < 10; n++) {
    const [one, other] = await Promise.all(
      [yes, no].map((a, i) => askers[i]!.decide("?", { id: `r${n}`, voters: { a, b: a, c: a } })),
    );
    expect(one).toEqual({ ...other, status: "decided" });
  }
  await expect(askers[0]!.decide("!", { id: "r0", voters: { yes } })).rejects.toMatchObject({
    code: "DUPLICATE",
  });
});

test("people's questions outlast the asker, and those that are not needed are withdrawn", async () => {
  const [first, mesh] = [await meshes.join(), await meshes.join()];
  const options = {
    id: "p",
    choices,
    voters: { yes, ada: { person: "ada" }, bob: { person: "bob" } },
  };
  const left = first.decide("Ship?", options).catch((error: unknown) => error);
  const open = async () => (await mesh.questions.list()).questions;
  await expect.poll(open, { timeout: 20_000 }).toHaveLength(2);
  await first.close();
  expect(await left).toMatchObject({ code: "NOT_CONNECTED" });
  await mesh.questions.answer((await open()).find(({ to }) => to?.includes("ada"))!.id, "yes", {
    by: "ada",
  });
  expect(await mesh.decide("Ship?", options)).toMatchObject({
    value: "yes",
    votes: [{}, { by: "ada" }, { state: "unneeded" }],
  });
  expect(await open()).toEqual([]);
});

test("reported outcomes count once, in their topic, until one voter outweighs two", async () => {
  const [mesh, other] = [await meshes.join(), await meshes.join()];
  const options = {
    voters: { a: yes, b: no, c: no },
    choices,
    rule: "weighted",
    topic: "law",
    early: false,
  } as const;
  const past = await Promise.all([1, 2, 3, 4].map(() => mesh.decide("?", options)));
  await Promise.all(
    past.flatMap(({ id }, n) => [
      mesh.decisions.report(id, "yes"),
      other.decisions.report(past[3 - n]!.id, "yes"),
    ]),
  );
  expect(await other.decisions.weights("law")).toMatchObject([
    { voter: "a", weight: 2 },
    { weight: 0.05 },
    { weight: 0.05 },
  ]);
  expect((await other.decisions.history("law")).map(({ voters }) => voters[0]!.weight)).toEqual([
    2, 1.81, 1.58, 1.32,
  ]);
  expect((await mesh.decide("?", options)).value).toBe("yes");
  expect((await mesh.decide("?", { ...options, topic: "tax" })).value).toBe("no");
  await expect(mesh.decisions.report(past[0]!.id, "no")).rejects.toMatchObject({
    code: "DUPLICATE",
  });
});

test("bad options are refused before anything is stored", async () => {
  const mesh = await meshes.join();
  const wrong = [
    { voters: {} },
    { voters: [yes] },
    { voters: { a: {} } },
    { rule: "borda" },
    { rule: "x" },
    { quorum: 2 },
    { choices: [1, 1] },
    { topic: "a.b" },
    { deadline: 0 },
    { quorom: 1 },
  ];
  for (const more of wrong) {
    await expect(
      mesh.decide("?", { voters: { yes }, ...more } as DecideOptions),
    ).rejects.toMatchObject({ code: "INVALID_CONTRACT" });
  }
  await expect(mesh.decide(undefined, { voters: { yes } })).rejects.toMatchObject({
    code: "INVALID_INPUT",
  });
  expect(await mesh.decisions.list()).toEqual([]);
  await expect(mesh.decisions.get("x")).rejects.toMatchObject({ code: "NO_DECISION" });
});

test("a report matches as ballots do, and only a confirmed one marks all voters wrong", async () => {
  const mesh = await meshes.join();
  const { decisions } = mesh;
  const options = {
    voters: { a: () => "PARIS", b: () => "Rome" },
    schema: z.string().toLowerCase(),
  };
  for (const id of ["1", "2"]) await mesh.decide("?", { ...options, id });
  await decisions.report("1", " Paris");
  await expect(decisions.report("2", "Oslo")).rejects.toThrow(/none of.*paris.*allWrong/);
  await expect(decisions.report("2", "rome", { allWrong: true })).rejects.toThrow("Not all");
  await decisions.report("2", "Oslo", { allWrong: true });
  expect(await decisions.history()).toMatchObject([
    { answer: "Oslo", voters: [{ right: false }, { right: false }] },
    { answer: "paris", voters: [{ right: true }, { right: false }] },
  ]);
});

test("fields beside an answer count, or the ballot says that they do not", async () => {
  const mesh = await meshes.join();
  const kg = { answer: 5, unit: "kg" };
  const voters = { a: () => ({ ...kg, why: "weighed" }), b: () => ({ answer: 5, unit: "lb" }) };
  expect((await mesh.decide("?", { voters })).reason).toBe("tie");
  expect((await mesh.decide("?", { voters: { ...voters, c: () => kg } })).value).toEqual(kg);
  const { votes } = await mesh.decide("?", { voters, choices: [5, 6] });
  expect(votes[0]).toMatchObject({ answer: 5, why: "weighed (not counted: unit)" });
});

test.each([
  [{ choices }, " Yes", "yes"],
  [{ choices }, "maybe", undefined],
  [{ choices: [true, false] }, "False", false],
  [{ choices: [1, 2] }, 2, 2],
  [{ choices, rule: "borda" }, ["NO", "Yes"], "no"],
])("a model may spell a choice as a function may: %j, %j", async (terms, answer, value) => {
  let shown: unknown;
  const object = async (_: string, { schema }: { schema: z.ZodType }) => {
    shown = z.toJSONSchema(schema, { io: "input" });
    return { object: schema.parse({ why: "", answer }), model: "m" };
  };
  const options = { ...terms, voters: { a: { model: { object } } } } as DecideOptions;
  expect((await (await meshes.join()).decide("?", options)).value).toBe(value);
  expect(shown).toMatchObject({ required: ["why", "answer"] });
  expect(JSON.stringify(shown)).toMatch(/enum|boolean/);
});

test("a model is asked by its route, or else by the voter's name", async () => {
  const asked: string[] = [];
  const model = {
    object: async (route: string) => {
      asked.push(route);
      return { object: { why: "", answer: "yes" }, model: "m" };
    },
  };
  const mesh = await meshes.join();
  const voters = { a: { model, route: "fast" }, c: { model } };
  await mesh.decide("?", { voters, early: false });
  expect(asked.toSorted()).toEqual(["c", "fast"]);

  const misspelled = { a: { model, role: "big" } };
  await expect(mesh.decide("?", { voters: misspelled })).rejects.toThrow(/no option "role".*route/);
});
