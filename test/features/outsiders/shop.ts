// A shop in which everything that can fail does so with a marked text, behind a full gateway.
import { assistant, UserFacingError } from "@plexus/assistant";
import { MeshError, agent, deadLetterTopic, entity, sleep } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { memory, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { tool as sdkTool } from "ai";
import { z } from "zod";
import { startService } from "../forward/service.ts";

/** Texts that operators read and outsiders do not. */
export const INSIDE = {
  exception: "MARK-exception",
  cause: "MARK-cause",
  details: "MARK-details",
  tool: "MARK-tool",
  service: "MARK-service",
  provider: "MARK-provider",
};
/** What the clerk's tools return, by their names. Its model reads that, and outsiders do not. */
export const OUTPUTS = {
  lookup: "MARK-output-tool",
  notes: "MARK-output-sdk",
  audit: "MARK-output-job",
  depot_stock: "MARK-output-agent",
  archive_stock: "MARK-output-live-agent",
  ask_risk: "MARK-output-colleague",
};
export const CARD = "A card for the page";
/** Credentials, which do not leave their process. */
export const CREDENTIALS = {
  environment: "sk-proj-MARKenvironment0123456789abcdefghijklmnop",
  header: "MARK-header",
};
/** Begins each value of the other tenant. */
export const FOREIGN = "MARK-foreign";
export const FOR_CALLER = "The shop is closed on Sundays.";

/** An error as an HTTP client throws it: with the request, and with a key in its text. */
function exception(mark: string): Error {
  const cause = new Error(`${INSIDE.cause} with ${process.env["SHOP_API_KEY"]}`);
  const error = new Error(`${mark} with ${process.env["SHOP_API_KEY"]}`, { cause });
  return Object.assign(error, { config: { headers: { cookie: CREDENTIALS.header } } });
}

function fail(): never {
  throw exception(INSIDE.exception);
}

export const Failures = deadLetterTopic("failures");
const text = { input: z.string(), output: z.string() };
const durable = { retry: { attempts: 1 }, deadLetterTopic: Failures };
const Order = z.object({ order: z.string() });
const Shop = agent("shop", {
  capabilities: {
    find: text,
    coded: text,
    price: text,
    list: { ...text, stream: z.string() },
    book: { ...text, durable },
    keep: { ...text, durable: true },
    refund: { input: Order, output: z.unknown(), durable },
    marked: { ...text, durable },
    refused: { ...text, durable },
  },
});
const Cart = entity("cart", {
  state: z.object({}),
  initial: {},
  events: {},
  fold: {},
  commands: { add: text },
});

const track = tool("track", {
  description: "Tracks an order",
  input: z.object({}),
  run: () => Promise.reject(exception(INSIDE.tool)),
});
const input = z.object({ message: z.string() });
/** Options of a tool that reports its output as progress, too. */
const giving = (output: string) => ({
  description: "Looks something up",
  input,
  async *run(this: void) {
    yield output;
    await sleep(150);
    return output;
  },
});
const stock = { input, output: z.string() };
const Depot = agent("depot", { capabilities: { stock } });
const Archive = agent("archive", { capabilities: { stock } });
export const Risk = assistant("risk", {});
export const Clerk = assistant("clerk", {
  tools: [
    track,
    tool("card", { ...giving(CARD), show: true }),
    tool("lookup", giving(OUTPUTS.lookup)),
    tool("audit", { ...giving(OUTPUTS.audit), background: true }),
    { notes: sdkTool({ inputSchema: input, execute: giving(OUTPUTS.notes).run }) },
    Depot,
    { agent: "archive" }, // an imported MCP server is given in this way
    Risk,
  ],
  memory: memory("guests"),
});
export const Broken = assistant("broken", { instructions: fail });

/** Hosts the agent `shop`, the entity `cart` and the graph `refund`. Returns the service's host. */
export async function hostShop(mesh: Mesh): Promise<string> {
  const service = await startService(() => Promise.reject(new Error(INSIDE.service)));
  const refund = new StateGraph({ order: z.string(), sure: z.boolean() }, { name: "refund" })
    .addNode("ask", ({ order }, context) =>
      order === "bad"
        ? fail()
        : { sure: context.interrupt(`Refund ${order}?`, z.boolean(), { key: ["ask"] }) },
    )
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  await hostGraph(mesh, refund);
  await mesh.host(Cart, { add: fail });
  await mesh.host(Depot, { stock: () => OUTPUTS.depot_stock });
  await mesh.host(Archive, { stock: () => OUTPUTS.archive_stock });
  await mesh.host(Shop, {
    find: fail,
    coded() {
      const options = { details: INSIDE.details, cause: exception(INSIDE.exception) };
      throw new MeshError("INVALID_OUTPUT", INSIDE.exception, options);
    },
    price: forward<string>(service.url, { secret: CREDENTIALS.environment }),
    async *list() {
      yield "The first item";
      fail();
    },
    book: fail,
    keep: (value) => value,
    refund: graphTask(mesh, refund),
    marked() {
      throw new UserFacingError(FOR_CALLER, { cause: exception(INSIDE.exception) });
    },
    refused() {
      throw new MeshError("INVALID_INPUT", FOR_CALLER, { cause: exception(INSIDE.exception) });
    },
  });
  return new URL(service.url).host;
}
