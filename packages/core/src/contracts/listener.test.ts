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

test("with gather, a listener's input is an array", () => {
  const sort = { on: { topic: Tickets, gather: { quiet: "1s" } } } as const;
  const Triage = agent("triage", { capabilities: { sort } });
  expectTypeOf(Triage.capabilities.sort.input).toEqualTypeOf<z.ZodArray<typeof schema>>();
  expect(agent("triage", Triage).capabilities.sort.input.element).toBe(schema);
});

test.each<[object, string]>([
  [{ on: "tickets" }, "on takes a topic"],
  [{ on: undefined }, "on takes a topic"],
  [{ on: topic("plain", { schema }) }, "must be declared durable"],
  [{ on: Tickets, input: z.string() }, "leave input out"],
  [{ on: Tickets, from: "all" }, "from belongs inside on"],
  [{ on: Tickets, retry: { attempts: 1 } }, "as in durable: { retry"],
  [{ input: schema, output: schema, durable: true, flow: {} }, "as in durable: { flow"],
  [{ on: Tickets, budget: { calls: 5 } }, "budget belongs inside on"],
  [{ on: Tickets, stream: z.string() }, "a stream cannot be durable"],
  [{ on: { topic: Tickets, replace: "old" } }, "replaces"],
  [{ on: { topic: Tickets, from: "start" } }, 'from is "new"'],
  [{ on: { topic: Tickets, where: { site: "a" } } }, "has no {site}"],
  [{ on: { topic: Tickets, afterDeadLetter: "block" } }, "afterDeadLetter is"],
  [{ on: { topic: Tickets, replaces: "triage.sort" } }, "cannot replace itself"],
  [{ on: { topic: Tickets, replaces: "a.b.c" } }, "or agent.capability"],
  [{ on: { topic: Tickets, gather: 10 } }, "gather is true, or"],
  [{ on: { topic: Tickets, gather: { quite: "1s" } } }, "quiet"],
  [{ on: { topic: Tickets, gather: { events: 0 } } }, "from 1 to 1000"],
  [{ on: { topic: Tickets, gather: { atMost: "1s" } } }, "needs gather.quiet"],
  [{ on: { topic: Tickets, gather: true }, durable: { flow: { debounce: "1s" } } }, "gather.quiet"],
])("malformed listener %# is refused", (sort, text) => {
  expect(() => agent("triage", { capabilities: { sort: sort as never } })).toThrow(text);
});
