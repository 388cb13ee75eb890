import { topic, type Duration } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";

const Prices = topic("prices.{symbol}", { schema: z.object({ symbol: z.string() }) });
const sized = (maxBytes: number) => topic("fills", { schema: z.number(), durable: { maxBytes } });
const fills = (keep: Duration) => topic("fills", { schema: z.number(), durable: { keep } });

test("a publisher hears that one subject is forbidden, or that events would be kept too briefly", async () => {
  const permissions = { publish: { deny: ["plexus.*.prices.B", "$JS.API.STREAM.UPDATE.>"] } };
  const users = [
    { user: "admin", password: "x" },
    { user: "clerk", password: "x", permissions },
  ];
  await using broker = await startBroker({ config: { authorization: { users } } });
  const join = (user: string) => connect({ servers: broker.url, user, password: "x", log: silent });
  await using admin = await join("admin");
  await using clerk = await join("clerk");
  await using modest = await join("clerk");
  await clerk.publish(Prices, { symbol: "A" });
  await expect(clerk.publish(Prices, { symbol: "B" })).rejects.toMatchObject({
    code: "UNAUTHORIZED",
  });
  await admin.publish(fills("2h"), 1);
  await modest.publish(fills("1h"), 2);
  await expect(clerk.publish(fills("3h"), 3)).rejects.toThrow("7200 s, less than");
});

test("a size that is not raised, and a second contract that changes nothing, get a warning", async () => {
  const permissions = { publish: { deny: ["$JS.API.STREAM.UPDATE.>"] } };
  const clerk = { user: "clerk", password: "x" };
  await using broker = await startBroker({
    config: { authorization: { users: [{ ...clerk, permissions }] } },
  });
  const warnings: string[] = [];
  const log = {
    ...silent,
    warn: (_: object, text: string) => void warnings.push(text),
    child: () => log,
  };
  await using first = await connect({ servers: broker.url, log, ...clerk });
  await using second = await connect({ servers: broker.url, log, ...clerk });
  await first.subscribe(sized(100_000), () => undefined, { name: "books" });
  await first.publish(sized(1e7), 1);
  expect(warnings.join()).toContain("the first one counts");
  await second.publish(sized(1e7), 2);
  expect(warnings.join()).toContain("holds only 100000 bytes");
});
