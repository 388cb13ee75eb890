import { connect as dial } from "node:net";
import { startBroker } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { Link } from "./link.ts";

async function listening() {
  const broker = await startBroker();
  onTestFinished(() => broker[Symbol.asyncDispose]());
  const errors: Error[] = [];
  const link = await Link.open(
    { servers: [broker.url], name: "listener", timeoutMs: 10_000 },
    { lost() {}, restored() {}, error: (error) => errors.push(error) },
  );
  onTestFinished(() => link.close());
  const heard: [text: string, header: string | undefined][] = [];
  link.subscribe("a", (data, _subject, _reply, headers) => {
    heard.push([Buffer.from(data).toString(), headers?.get("A-b")]);
  });
  await link.flush();
  return { broker, link, heard, errors };
}

test("data that its owner changes after the publish arrives as it was, with its headers", async () => {
  const { link, heard } = await listening();
  const data = Buffer.from("one");
  link.publish("a", data, undefined, { "A-b": "grün" });
  data.write("two");
  link.publish("a", data);
  data.write("six");
  await link.flush();
  expect(heard).toEqual([
    ["one", "grün"],
    ["two", undefined],
  ]);
  expect(() => link.publish("a", data, undefined, { A: "1\r\nB: 2" })).toThrow("cannot contain");
});

test("a message with a header's name that is not allowed arrives without headers", async () => {
  const { broker, heard, errors } = await listening();
  const { hostname, port } = new URL(broker.url);
  const other = dial(Number(port), hostname).resume();
  onTestFinished(() => void other.destroy());
  const headers = "NATS/1.0\r\nA b: 1\r\n\r\n";
  other.write('CONNECT {"headers":true,"verbose":false}\r\n');
  other.write(`HPUB a ${headers.length} ${headers.length + 3}\r\n${headers}odd\r\n`);
  await expect.poll(() => heard).toEqual([["odd", undefined]]);
  expect(errors).toEqual([]);
});

test("a single header is read as the client reads it", async () => {
  const { broker, link } = await listening();
  const seen: (string | undefined)[][] = [];
  link.stream("b", (message) => {
    const own = ["A", "a", "B"].map((name) => message.header!(name) || undefined);
    seen.push(
      own,
      ["A", "a", "B"].map((name) => message.headers?.get(name) || undefined),
    );
  });
  await link.flush();
  const { hostname, port } = new URL(broker.url);
  const other = dial(Number(port), hostname).resume();
  onTestFinished(() => void other.destroy());
  other.write('CONNECT {"headers":true,"verbose":false}\r\n');
  other.write("PUB b 9\r\n\r\nA: data\r\n");
  for (const lines of ["A:  grün: 1 \r\nA: 2\r\nno colon\r\nB:3", "A: 1\r\nB b: 2", "A: 1\nB: 2"]) {
    const headers = `NATS/1.0\r\n${lines}\r\n\r\n`;
    const size = Buffer.byteLength(headers);
    other.write(`HPUB b ${size} ${size + 7}\r\n${headers}a: data\r\n`);
  }
  const none = [undefined, undefined, undefined];
  const some = ["grün: 1", undefined, "3"];
  await expect.poll(() => seen).toEqual([none, none, some, some, none, none, none, none]);
});
