import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent } from "@plexus/core";
import { afterEach, beforeEach, expect, it } from "vitest";
import { z } from "zod";
import { plexus, type CliResult } from "../support/cli.ts";
import { useMeshes } from "../support/mesh.ts";

const Order = z.object({
  id: z.bigint(),
  due: z.date(),
  seal: z.instanceof(Uint8Array),
  tags: z.set(z.string()),
  prices: z.map(z.string(), z.bigint()),
});
const Desk = agent("desk", {
  capabilities: {
    book: { input: Order, output: Order, durable: true },
    echo: { input: z.any(), output: z.any(), durable: true },
  },
});

const meshes = useMeshes();
let folder: string;
let booked: unknown[];

const run = (args: string[], input?: string): Promise<CliResult> =>
  plexus(args, {
    env: { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name },
    ...(input === undefined ? {} : { input }),
  });

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "plexus-input-"));
  booked = [];
  const book = (order: z.output<typeof Order>): z.output<typeof Order> => {
    booked.push(order);
    return order;
  };
  await (await meshes.join()).host(Desk, { book, echo: (value: unknown) => value });
});
afterEach(() => rm(folder, { recursive: true, force: true }));

it("an answer can be an input again, of a call and of a task", async () => {
  const order = {
    id: "1234567890123456789",
    due: "2026-12-24T09:30:00.000Z",
    seal: "AQL/",
    tags: ["a"],
    prices: { SPX: "7" },
  };
  const first = await run(["call", "desk", "book", JSON.stringify(order), "--json"]);
  expect(JSON.parse(first.stdout)).toEqual(order);
  const again = await run(["call", "desk", "book", "-", "--json"], first.stdout);
  expect(again.stdout).toBe(first.stdout);
  const task = await run(["task", "submit", "desk", "book", first.stdout, "--wait", "--json"]);
  expect(JSON.parse(task.stdout)).toMatchObject({ result: order });
  expect(booked).toEqual(
    Array.from({ length: 3 }, () => ({
      id: 1234567890123456789n,
      due: new Date(order.due),
      seal: new Uint8Array([1, 2, 255]),
      tags: new Set(["a"]),
      prices: new Map([["SPX", 7n]]),
    })),
  );
});

it("a long number is taken where the contract has a bigint, and refused elsewhere", async () => {
  const { stdout } = await run(["call", "desk", "echo", '{"id":1234567890123456789}', "--json"]);
  expect(JSON.parse(stdout)).toMatchObject({ error: { code: "INVALID_INPUT" } });
  const order = '{"id":1234567890123456789,"due":"2026-12-24","seal":"","tags":[],"prices":{}}';
  expect((await run(["call", "desk", "book", order])).stdout).toContain("'1234567890123456789'");
});

it("files are read as people save them, or refused by the name of their encoding", async () => {
  const file = join(folder, "input.json");
  const json = '{"name":"Zoë"}';
  await writeFile(file, `\uFEFF${json}\r\n`);
  const { stdout } = await run(["call", "desk", "echo", `@${file}`, "--json"]);
  expect(JSON.parse(stdout)).toEqual({ name: "Zoë" });
  await writeFile(file, json, "latin1");
  const { code, stderr } = await run(["task", "submit", "desk", "echo", `@${file}`]);
  expect(code).toBe(2);
  expect(stderr).toMatch(/USAGE: .*input\.json is not in UTF-8.*Windows-1252.*\n$/);
});

it("a task is submitted for the time that was typed, or not at all", async () => {
  for (const at of ["20 Dec", "1.2.2027", "2099-02-31"]) {
    const { code, stderr } = await run(["task", "submit", "desk", "echo", "1", "--at", at]);
    expect({ code, stderr }).toMatchObject({ code: 2, stderr: expect.stringContaining(at) });
  }
  const due = await run(["task", "submit", "desk", "echo", "1", "--at", "2099-02-01T10:00+01:00"]);
  const shown = await run(["task", "show", due.stdout.trim(), "--json"]);
  expect(JSON.parse(shown.stdout)).toMatchObject({ dueAt: Date.parse("2099-02-01T09:00:00Z") });
  // The "never" of many databases lies behind what the broker can count.
  const never = await run(["task", "submit", "desk", "echo", "1", "--at", "9999-12-31"]);
  const waits = await run(["task", "show", never.stdout.trim(), "--json"]);
  expect(JSON.parse(waits.stdout)).toMatchObject({ state: "submitted" });
  const past = await run(["task", "submit", "desk", "echo", "1", "--at", "2020-01-01", "--wait"]);
  expect(past).toMatchObject({ code: 0, stdout: "1\n" });
  expect(past.stderr).toContain("2020-01-01 has passed: the task is executed at once.");
});
