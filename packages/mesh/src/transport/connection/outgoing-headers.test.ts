import { headers, type MsgHdrs, type MsgHdrsImpl } from "@nats-io/transport-node";
import { expect, test } from "vitest";
import { outgoingHeaders } from "./messages.ts";

type Given = Record<string, string>;
const bytesOf = (all: MsgHdrs) => [...(all as MsgHdrsImpl).encode()];

test.each<Given>([{}, { A: "" }, { "nats-id": " a: b ", "Nats-Id": "Grüße \ud800" }])(
  "the headers %j are encoded as the client encodes them",
  (given) => {
    const own = headers();
    for (const [name, value] of Object.entries(given)) own.append(name, value);
    expect(bytesOf(outgoingHeaders(given))).toEqual(bytesOf(own));
  },
);

test.each<Given>([{ "a:b": "c" }, { "a b": "c" }, { a: "b\r\nC: d" }])("%j is refused", (given) => {
  expect(() => outgoingHeaders(given)).toThrow(/header/);
});
