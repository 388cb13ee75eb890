import { expect, test } from "vitest";
import { listAll, readList, type BrokerApi } from "./broker-api.ts";

/** A broker that lists two names a page, and claims to have `total`. */
function listing(field: string, names: string[], total = names.length): BrokerApi {
  return {
    async api<Answer>(_name: string, { offset }: { offset?: number }) {
      const page = names.slice(offset, offset! + 2);
      return { [field]: page.length > 0 ? page : null, total } as Answer;
    },
  };
}

test.each(["streams", "consumers"])("a list of %s is read to its last page", async (field) => {
  const names = ["a", "b", "c", "d", "e"];
  expect(await listAll(listing(field, names), "NAMES")).toStrictEqual(names);
});

test("a list names its silent entries, and repeats none of the others", async () => {
  const names = ["a", "silent", "down", "d", "e"];
  const broker: BrokerApi = {
    async api<Answer>(_name: string, { offset = 0 }: { offset?: number }) {
      const page = names.slice(offset, offset + 3);
      const streams = page
        .filter((name) => name !== "silent")
        .map((name) => ({ config: { name } }));
      return { streams, missing: page.filter(({ length }) => length > 1), total: 5 } as Answer;
    },
  };
  expect(await readList(broker, "LIST")).toStrictEqual({
    found: ["a", "down", "d", "e"].map((name) => ({ config: { name } })),
    silent: ["silent"],
  });
});

test("an empty page ends a list whose total is too high", async () => {
  expect(await listAll(listing("streams", ["a"], 3), "NAMES")).toStrictEqual(["a"]);
});
