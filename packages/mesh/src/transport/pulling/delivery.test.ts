import { expect, test } from "vitest";
import { Delivery } from "./delivery.ts";

const numbers = {
  deliveries: 3,
  sequence: 1_207,
  consumerSequence: 88,
  storedAt: 1_797_708_638_615,
  pending: 12,
};

test.each([
  ["of today's servers", "$JS.ACK.plexus-tasks.desk~run.3.1207.88.1797708638615123456.12"],
  [
    "with domain and account",
    "$JS.ACK._.Ab3.plexus-tasks.desk~run.3.1207.88.1797708638615123456.12",
  ],
  [
    "with a token behind",
    "$JS.ACK.hub.Ab3.plexus-tasks.desk~run.3.1207.88.1797708638615123456.12.x7",
  ],
])("the acknowledgement subject %s tells of the delivery", (_form, ack) => {
  const message = { subject: "task", data: new Uint8Array(3), reply: ack };
  expect(new Delivery(message)).toMatchObject({ ...numbers, ack, subject: "task" });
});
