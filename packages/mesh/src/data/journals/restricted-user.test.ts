import { journal } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";

const Ledger = journal("ledger", { events: { booked: z.number() } });
const REFUSED = { code: "UNAUTHORIZED" };

test("a forbidden key among others, and a named follower that may not read, are refused", async () => {
  const permissions = { publish: { deny: ["plexus.*.ledger.b", "$JS.API.CONSUMER.MSG.NEXT.>"] } };
  const clerk = { user: "clerk", password: "x" };
  await using broker = await startBroker({
    config: { authorization: { users: [{ ...clerk, permissions }] } },
  });
  await using mesh = await connect({ servers: broker.url, log: silent, ...clerk });
  const ledger = mesh.journal(Ledger);
  const book = (keys: string[]) =>
    ledger.appendAll(
      keys.map((key) => ({ key, events: [{ type: "booked", data: 1 }] })),
      { timeout: "8s" },
    );
  await expect(book(["a", "b", "c"])).rejects.toMatchObject(REFUSED);
  // A busy process reads the refusal and the answer to the batch in one packet.
  const busy = setInterval(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20));
  const refused = book(["b", "c"]).finally(() => clearInterval(busy));
  await expect(refused).rejects.toMatchObject(REFUSED);
  await book(["a", "c"]);
  await expect(ledger.follow(() => undefined, { name: "books" })).rejects.toMatchObject(REFUSED);
});
