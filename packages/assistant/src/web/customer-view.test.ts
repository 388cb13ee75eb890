import { MeshError } from "@plexus/core";
import { expect, it } from "vitest";
import { assistant } from "../assistant.ts";
import type { ConversationEvent } from "../client/events.ts";
import { DEFAULT_SHOWN, SHOW_OPTIONS, shownBy, stamped } from "../log/shown.ts";
import { UserFacingError, marksOf } from "../user-facing-error.ts";
import { customerEvent } from "./customer-view.ts";

const place = { turn: "t", position: "1", at: 0 };
const call = { id: "c", name: "orders", input: {} };
const cost = { inputTokens: 1, outputTokens: 2, costUsd: 3 };
const leftOut = [{ what: "file", why: "size", count: 1 }];
const said = { type: "reply", ...place, text: "Hi", finishReason: "length", leftOut, ms: 1 };
const reply = { ...said, ...cost, model: "m", toolCalls: [{ ...call, meta: { thought: "x" } }] };
const ALL = SHOW_OPTIONS;

const view = (event: object, current?: readonly string[]) =>
  customerEvent(event as ConversationEvent, current) as Record<string, unknown> | undefined;
const failure = (output: string, more?: object) =>
  view({ type: "tool-result", ...place, call, failed: true, output, ...more })!["output"];
const thrown = (error: Error, show?: readonly string[]) =>
  failure(error.message, { ...marksOf(error), show });
const ended = (error: MeshError, show?: readonly string[]) =>
  view({ type: "turn-end", ...place, questions: [], error: error.toJSON(), show })!["error"];

it("leaves out the types and the fields that it does not list", () => {
  expect(view({ type: "unheard-of", ...place })).toBeUndefined();
  expect(view({ ...reply, show: ALL, later: 1 })).toEqual({ ...reply, toolCalls: [call] });
});

it("shows a part only if both the stored and the present setting allow it", () => {
  expect(view({ ...reply, show: ALL }, ALL)).toEqual({ ...reply, toolCalls: [call] });
  expect(view(reply, ALL)).toEqual({ ...said, toolCalls: [call] });
  expect(view({ ...reply, show: [] }, ALL)).toEqual({ ...said, toolCalls: [call] });
  expect(view({ ...reply, show: ALL }, [])).toEqual({ ...said, toolCalls: [call] });
});

it("stores the stricter of two settings, and nothing for the default", () => {
  const answer = { type: "answer", id: "q", approved: true, command: "c" } as const;
  expect(stamped(answer, DEFAULT_SHOWN)).toEqual(answer);
  expect(stamped({ ...answer, show: ["cost"] }, ALL)).toEqual({ ...answer, show: ["cost"] });
});

it("shows a tool's exception only on request, and without its secrets", () => {
  const error = new Error("cannot open postgres://app:tulip42@db/shop");
  expect(thrown(error, ["exceptions"])).toBe("cannot open postgres://[hidden]@db/shop");
  expect(thrown(new MeshError("UNAUTHORIZED", "Not your order."), ["exceptions"])).toBe(
    "Not your order.",
  );
  expect(thrown(error)).toBe("The tool has failed.");
  expect(thrown(new UserFacingError("Sold out.", { cause: error }), [])).toBe("Sold out.");
});

it("hides Plexus's own errors in a tool's result, also wrapped or stored without a code", () => {
  const absent = new MeshError("NO_AGENT", "Start it with plexus up.");
  const budget = "Budget user:ada does not cover this call, which may take $1.";
  const wrapped = new Error(`lookup: ${absent.message}`, { cause: absent });
  const show = ["exceptions"];
  for (const text of [thrown(absent, show), thrown(wrapped, show), failure(budget, { show })]) {
    expect(text).toBe("The tool has failed.");
  }
  expect(thrown(absent, ALL)).toBe(absent.message);
});

it("shows that staff have refused a call, and their reason only on request", () => {
  const refusal = "A person has refused this call: Too late.";
  expect(failure(refusal, { question: "q" })).toBe("A person has refused this call.");
  expect(failure(refusal, { question: "q", show: ["staff"] })).toBe(refusal);
});

it("replaces a provider's words in the error of a turn, unless diagnostics are shown", () => {
  const details = { model: "m", kind: "request" };
  const error = new MeshError("INVALID_INPUT", "Model m: bad prompt", { details });
  const told = { code: "INVALID_INPUT", retryable: false };
  const message = expect.stringMatching(
    /^The assistant could not process this message. Error id: /,
  );
  expect(ended(error)).toEqual({ ...told, message });
  expect(ended(error, ALL)).toEqual({ ...told, message: error.message });
});

it.each([
  [{ costs: false }, 'show has no "costs"'],
  [{ cost: "no" }, "show.cost is true or false"],
  [{ outputs: "orders" }, "show.outputs is true, false or the names of tools"],
  [[], "show is an object"],
  [false, "show is {"],
])("refuses show: %j", (show, problem) => {
  expect(() => assistant("shop", { show: show as never })).toThrow(problem);
});

it("tells a customer whose file the model does not read, and does not ask them to try again", () => {
  const text = "Model m: it does not take this attachment: application/zip.";
  const error = new MeshError("MODEL_FAILED", text, {
    details: { model: "m", kind: "unsupported", mediaType: "application/zip" },
  });
  expect(ended(error)).toMatchObject({
    message: expect.stringContaining("cannot read this kind of file."),
  });
});

it("hides the text of an error that a tool has returned", () => {
  const errors = [{ path: [], output: "db-3 is down" }];
  const event = { type: "tool-result", ...place, call, output: {}, errors, isShown: true };
  expect(view(event)!["output"]).toEqual({ name: "Error", message: "The tool has failed." });
});

it("shows an output that was stored as hidden under no setting, and an older one under the present", () => {
  const older = { type: "tool-result", turn: "t", call, output: "paid", ms: 1 } as const;
  const [none, some] = [shownBy(), shownBy({ outputs: ["orders"] })];
  const outputs = [older, stamped(older, none), stamped(older, some)].map((entry) =>
    [undefined, none, some].map((current) => view(entry, current)!["output"]),
  );
  expect(outputs).toEqual([
    [null, null, "paid"],
    [null, null, null],
    ["paid", null, "paid"],
  ]);
});

it("treats the late answer of an assistant as the output of its tool", () => {
  const report = { type: "report", id: "r", assistant: "risk", text: "Fraud.", waiting: [] };
  expect(view(report, shownBy())!["text"]).toBe("");
  expect(view(report, shownBy({ outputs: ["ask_risk"] }))!["text"]).toBe("Fraud.");
});

it("hides the words of a provider's tool that has failed", () => {
  const result = { type: "provider-result", id: "p", failed: true };
  const parts = [{ ...result, output: "db-3 is down" }];
  expect(view({ ...reply, parts })!["parts"]).toEqual([
    { ...result, output: "The tool has failed." },
  ]);
});
