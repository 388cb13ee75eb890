import { expect, it } from "vitest";
import { BillingDetails } from "./billing-details.ts";

const web = (type: string) => ({ type: "web_search_call", action: { type } });

it("counts the searches in OpenAI's output, but not the pages that the model opens", () => {
  const terms = new BillingDetails().read({
    output: [web("search"), web("open_page"), web("search")],
  });
  expect(terms).toMatchObject({ searches: 2, otherFees: false });
});

it("notes a fee that no list has for OpenAI's other tools", () => {
  expect(new BillingDetails().read({ output: [{ type: "code_interpreter_call" }] }).otherFees).toBe(
    true,
  );
});
