import { join } from "node:path";
import { conversation } from "@plexus/assistant";
import { connect } from "@plexus/mesh";
import { spawnNode, startBroker } from "@plexus/testing";
import type { Page } from "playwright-core";
import { expect } from "vitest";
import { openBrowser, photograph } from "../../console/support.ts";
import { freePort } from "../../../support/free-port.ts";
import { testKey } from "../../../support/gateway.ts";
import { silent } from "../../../support/mesh.ts";
import { pace } from "./paced-model.ts";
import { serveShopPage } from "./shop-page.ts";

const WAIT = { timeout: 90_000, interval: 100 };
const [WISH, THANKS] = ["Please refund order A7.", "Thank you."];
const STAFF = "Our staff will look at this.";

async function start(fixture: string, ...args: string[]) {
  const program = join(import.meta.dirname, "..", "..", "..", "e2e", "fixtures", fixture);
  const started = spawnNode(program, { args });
  await started.waitForLine(/serving|listening/);
  return started;
}

async function say(page: Page, text: string): Promise<void> {
  await page.getByLabel("Message").fill(text);
  await page.keyboard.press("Enter");
}

/**
 * A customer asks for a refund in the guide's page, and the answer outlasts a reload, its gateway and its host. Staff approve in the
 * console. The model must call `refund` first, and answer with at least five pieces of text from then on.
 * @returns the three texts of the assistant, which the page shows as they are stored
 */
export async function refundInBrowser(baseUrl: string): Promise<string[]> {
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(await startBroker());
  const model = stack.use(await pace(baseUrl));
  const [port, { entry, headers }] = [await freePort(), testKey("ada")];
  const clerk = testKey("grace", { agents: [], console: "write" });
  const address = `http://127.0.0.1:${port}`;
  const site = stack.use(await serveShopPage({ api: `${address}/assistants/support`, headers }));
  const settings = JSON.stringify({
    port,
    agents: ["support"],
    callers: { keys: [entry, clerk.entry] },
    cors: [site.origin],
    console: true,
    mcp: false,
    a2a: false,
  });
  const startHost = async () => stack.use(await start("shop-host.ts", broker.url, model.url));
  const startGateway = async () => stack.use(await start("shop-gateway.ts", broker.url, settings));
  const hosts = [await startHost()];
  const gateway = await startGateway();

  const { page: staff, check } = stack.use(await openBrowser());
  const page = await staff.context().browser()!.newPage();
  page.setDefaultTimeout(WAIT.timeout);
  const errors: Error[] = [];
  page.on("pageerror", (error) => errors.push(error));
  const shows = (...lines: string[]) =>
    expect.poll(() => page.locator("p, [role=alert]").allTextContents(), WAIT).toEqual(lines);
  /** Lets an answer grow to so many pieces, and returns them. Answers are counted from 0. */
  const grow = async (answer: number, count: number) => {
    model.allow(count);
    await expect.poll(() => model.answers[answer]?.pieces.length, WAIT).toBe(count);
    return model.answers[answer]!.pieces.join("");
  };
  const finish = async (answer: number) => {
    model.allow(Infinity);
    await expect.poll(() => model.answers[answer]?.isWhole, WAIT).toBe(true);
    return model.answers[answer]!.pieces.join("");
  };

  model.allow(0);
  await Promise.all([
    page.waitForResponse((one) => one.url().includes("/events") && one.ok()),
    page.goto(site.origin),
  ]);
  await say(page, WISH);
  const begun = await grow(1, 1);
  await shows(WISH, STAFF, begun);

  await page.reload();
  await shows(WISH, STAFF, begun);
  await shows(WISH, STAFF, await grow(1, 2));
  await photograph(page, "shop-reloaded");

  await gateway.kill("SIGKILL");
  await page.getByRole("alert").waitFor();
  const missed = await grow(1, 3);
  await startGateway();
  await shows(WISH, STAFF, missed);

  await hosts[0]!.kill("SIGKILL");
  hosts.push(await startHost());
  await shows(WISH, STAFF, await grow(2, 4));
  const asked = await finish(2);
  await shows(WISH, STAFF, asked);

  // The customer goes on talking, and the network loses the message once.
  await page.route("**/assistants/support", (route) => route.abort(), { times: 1 });
  await say(page, THANKS);
  const welcome = await finish(3);
  await shows(WISH, STAFF, asked, THANKS, welcome);

  await staff.goto(`${address}/console/#/agents`);
  await staff.getByLabel("Key or token").fill(clerk.key);
  await staff.keyboard.press("Enter");
  await staff.getByText(/^assistant · 1 instance/).waitFor();
  await photograph(staff, "shop-agents");
  await staff.getByRole("row").getByRole("link", { name: "support", exact: true }).click();
  await staff.getByText("Helps the customers of a shop").waitFor();
  expect(await staff.getByText("Playground").count()).toBe(0);
  await check("shop-agent");
  await staff.getByRole("link", { name: "Conversations" }).click();
  await staff.getByRole("link", { name: / order$/ }).click();
  await staff.getByRole("link", { name: "Answer in the inbox" }).waitFor();
  await photograph(staff, "shop-conversation");
  await staff.getByRole("link", { name: "Answer in the inbox" }).click();
  const approve = staff.getByRole("button", { name: "Approve", exact: true });
  await approve.waitFor();
  await photograph(staff, "shop-approval");
  model.allow(0);
  await approve.click();
  await shows(WISH, asked, THANKS, welcome, await grow(4, 2));
  const outcome = await finish(4);

  const mesh = stack.use(await connect({ servers: broker.url, log: silent, http: false }));
  const chat = conversation(mesh, "support", "order", { user: "key:ada" });
  const events = await Array.fromAsync(chat.follow({ untilIdle: true }));
  const ends = events.filter((one) => one.type === "turn-end");
  expect(ends).toMatchObject(
    [asked, welcome, outcome].map((text) => ({ status: "completed", text })),
  );
  await shows(WISH, asked, THANKS, welcome, outcome);
  await photograph(page, "shop-refunded");

  await hosts[1]!.kill("SIGKILL");
  const lines = await Promise.all(hosts.map((host) => Array.fromAsync(host.lines())));
  expect(lines.map((all) => all.filter((line) => line === "refunding").length)).toEqual([0, 1]);
  // The call of the tool, the answer that died with its host, and the three that were shown.
  expect([model.answers.length, errors]).toEqual([5, []]);
  return [asked, welcome, outcome];
}
