import { expect, test } from "vitest";
import { withoutSecrets } from "./secrets.ts";

// A quadratic search would need many minutes for each of these texts.
test.each(["sk-", "ghp_a-", "eyJ-", "secret:", "password:,", "a://", "bearer ", "a_"])(
  "two megabytes of %j are searched to their end",
  (piece) => {
    const text = piece.repeat(2_000_000 / piece.length);
    expect(withoutSecrets(`${text} ?token=marigold`).slice(-16)).toBe(" ?token=[hidden]");
  },
);

test.each([
  ["session-eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2ln", "session-[hidden]"],
  [`sk-live-7${"x".repeat(500)} is wrong`, "[hidden] is wrong"],
  [`password: 7${"x".repeat(500)} is wrong`, "password: [hidden] is wrong"],
])("a secret is hidden whole, however long it is and whatever precedes it (%#)", (text, clean) => {
  expect(withoutSecrets(text)).toBe(clean);
});
