import { expect, test } from "vitest";
import { splitHeaders } from "../../trust/identity/headers.ts";
import { labelsOf } from "./event-labels.ts";

test("no label outside the seal has a key, a sender or its id", () => {
  const name = "ann@example.com";
  const labels = labelsOf({ orderKey: name, external: { source: name, id: name } }, undefined);
  const [inside, outside] = splitHeaders(labels);
  expect(JSON.stringify(inside)).toContain(name);
  expect(JSON.stringify(outside)).not.toContain(name);
});
