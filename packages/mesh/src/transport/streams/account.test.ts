import { expect, test } from "vitest";
import type { Link } from "../connection/link.ts";
import { readAccount } from "./account.ts";

const limits = { max_storage: 9_000, max_memory: -1 };

// An account without tiers, and one stream of 1,000 bytes with three replicas, as each version reports it.
test.each([
  ["2.15.1", 1_000],
  ["2.15.4", 3_000],
  ["2.16.0", 3_000],
])("a stream's replicas are counted once on nats-server %s", (version, reserved_storage) => {
  const link = { clustered: true, connection: { info: { version } } } as Link;
  const info = { limits, storage: 0, memory: 0, reserved_storage };
  expect(readAccount(info as never, link)).toMatchObject({
    copies: 3,
    file: { reserved: 3_000, free: 6_000 },
  });
});
