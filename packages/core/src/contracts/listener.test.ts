import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { agent, describeAgent } from "./agent.ts";
import { topic } from "./topic.ts";

const schema = z.object({ customer: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true, protection: "confidential" });

test("a listener is durable, and takes its input and its protection from the topic", () => {
  const count = { input: z.void(), output: z.number() };
  const Triage = agent("triage", { capabilities: { sort: { on: Tickets }, count } });
  expectTypeOf(Triage.capabilities.sort.input).toEqualTypeOf(schema);
  expectTypeOf(Triage.capabilities.count.output).toEqualTypeOf<z.ZodNumber>();
  expect(Triage.protection).toBe("confidential");
  expect(describeAgent(Triage).capabilities["sort"]).toMatchObject({
    on: Tickets.name,
    durable: true,
  });
  expect(agent("triage", Triage)).toEqual(Triage);
});

test.each<[object, string]>([
  [{ on: "tickets" }, "on takes a topic"],
  [{ on: undefined }, "on takes a topic"],
  [{ on: topic("plain", { schema }) }, "must be declared durable"],
  [{ on: Tickets, input: z.string() }, "leave input out"],
  [{ on: Tickets, from: "all" }, "from belongs inside on"],
  [{ on: Tickets, stream: z.string() }, "a stream cannot be durable"],
  [{ on: { topic: Tickets, replace: "old" } }, "replaces"],
  [{ on: { topic: Tickets, from: "start" } }, 'from is "new"'],
  [{ on: { topic: Tickets, where: { site: "a" } } }, "has no {site}"],
  [{ on: { topic: Tickets, afterDeadLetter: "block" } }, "afterDeadLetter is"],
])("malformed listener %# is refused", (sort, text) => {
  expect(() => agent("triage", { capabilities: { sort: sort as never } })).toThrow(text);
});
