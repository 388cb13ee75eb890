import { expect, test } from "vitest";
import { MeshError } from "../../base/errors.ts";
import { copyError, recordError } from "./recorded-error.ts";

class Declined extends Error {
  code = "card_declined";
  response = new Response("", { status: 402 });
  headers = { authorization: "hunter2" };
  #seconds = 3;

  get retryAfter(): number {
    return this.#seconds;
  }

  get hint(): string {
    return `in ${this.#seconds} s`;
  }
}

test("the getters of a copy do not throw", () => {
  const { retryAfter, hint } = copyError(recordError(new Declined())) as Declined;
  expect([retryAfter, hint]).toEqual([3, undefined]);
});

test("a copy has the codes and the status of its error", () => {
  const copy = copyError({ ...recordError(new Declined("no funds")), kind: "OfAnotherProcess" });
  expect(copy).toMatchObject({
    message: "no funds",
    code: "card_declined",
    response: { status: 402 },
  });
});

test.for([new Declined("no funds"), { password: "hunter2" }])(
  "other texts are not recorded",
  (error) => {
    expect(JSON.stringify(recordError(error))).not.toContain("hunter2");
  },
);

test.for(["busy", 429, new MeshError("TIMEOUT", "late")])("%s is copied whole", (error) => {
  expect(copyError(recordError(error))).toEqual(error);
});
