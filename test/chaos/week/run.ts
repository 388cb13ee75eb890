import { setTimeout as sleep } from "node:timers/promises";
import { raceSignal, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { seededRandom, startBroker, startModelServer } from "@plexus/testing";
import { z } from "zod";
import { eventsHandled } from "../../../packages/bundle/src/events-handled.ts";
import { Project } from "../../distribution/install/project.ts";
import { startProcess } from "../../support/processes.ts";
import { audit } from "./audit.ts";
import { Clerk } from "./clerk.ts";
import { install } from "./program.ts";
import { Shop } from "./shop.ts";
import { Staff } from "./staff.ts";

/** The size of a week. Each customer sends one ticket during each of the eight faults. */
export interface WeekPlan {
  readonly seed: number;
  readonly customers: number;
  /** The length of the shop's outage. The model's outage and the slow answers are shares of it. */
  readonly outageMs: number;
}

const schema = z.object({ customer: z.string(), text: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true });
const NewTickets = topic("tickets.{customer}", {
  schema: schema.extend({ channel: z.string() }),
  durable: true,
});
const Replies = topic("replies.{customer}", { schema, durable: true });

/** Runs the program of "An agent with tools" through one fault after the other. */
export async function runWeek(
  { seed, customers, outageMs }: WeekPlan,
  log: (line: string) => void,
) {
  using project = new Project();
  await install(project);
  await using broker = await startBroker();
  await using shop = new Shop();
  await using model = await startModelServer();
  const clerk = new Clerk();
  model.always((request) => clerk.answer(request));
  await using mesh = await connect({ servers: broker.url });
  await using staff = new Staff(mesh);
  await using hosts = new AsyncDisposableStack();
  const env = {
    NODE_ENV: "production",
    PLEXUS_SERVERS: broker.url,
    PLEXUS_LLM_MODEL: "stub",
    PLEXUS_LLM_BASE_URL: model.url,
    SHOP_URL: await shop.listen(),
  };
  const start = (file = "desk.ts") =>
    hosts.use(startProcess([process.execPath, file], { env, cwd: project.path("app") }));
  let host = start();

  const patienceMs = 90_000 + 2 * outageMs;
  async function until(holds: () => boolean): Promise<void> {
    const signal = AbortSignal.timeout(patienceMs);
    while (!holds()) await sleep(100, undefined, { signal });
  }
  let events = 0;
  async function publish(channel?: string): Promise<void> {
    for (let at = 0; at < customers; at++) {
      const ticket = { customer: `customer.${at}@example.com`, text: `Refund ${events++}` };
      if (channel) await mesh.publish(NewTickets, { ...ticket, channel });
      else await mesh.publish(Tickets, ticket);
    }
  }
  const duringRefund = (fault: () => Promise<unknown>, channel?: string) =>
    Promise.all([shop.duringRefund(fault), publish(channel)]);
  async function replaceHost(file: string, channel?: string): Promise<void> {
    const old = host;
    await duringRefund(() => {
      void old.kill("SIGTERM");
      host = start(file);
      return sleep(500);
    }, channel);
    if ((await old.exited).code !== 0) throw new Error(`A drain has failed: ${old.stderr()}`);
  }

  const replies: string[] = [];
  const interrupted = new Set<string>();
  const random = seededRandom(seed);
  const faults: Record<string, () => Promise<unknown>> = {
    async "rate limit"() {
      shop.isLimited = () => shop.refused[429] === 0 || random() < 0.3;
      await publish();
      await until(() => replies.length >= events);
      shop.isLimited = () => random() < 0.02;
    },
    async "shop's outage"() {
      staff.isAway = true; // so that the outage meets approved refunds
      await publish();
      await until(() => staff.asked.size > events - customers * 0.75);
      staff.isAway = false;
      await shop.outage(outageMs);
    },
    async "model's outage"() {
      clerk.isDown = true;
      await publish();
      await until(() => clerk.refused > 0);
      await sleep(outageMs / 5);
      clerk.isDown = false;
    },
    "slow answers"() {
      clerk.slowMs = outageMs / 10;
      return duringRefund(() => sleep(outageMs / 30));
    },
    SIGTERM: () => replaceHost("desk.ts"),
    "kill -9": () =>
      duringRefund(async () => {
        await host.kill("SIGKILL");
        for (let order = 0; order < events; order++)
          if (!replies.some((one) => one.startsWith(`${order}:`))) interrupted.add(String(order));
        host = start();
      }),
    "broker's restart": () => duringRefund(() => broker.restart({ downMs: 1_000 })),
    deploy: () => replaceHost("next.ts", "chat"),
  };

  await using _ = await mesh.subscribe(Replies, ({ text }) => replies.push(text), { from: "all" });
  const seconds: Record<string, number> = {};
  const trouble: string[] = [];
  try {
    await eventsHandled(mesh, { timeout: patienceMs }); // until the listener has started
    for (const [name, fault] of Object.entries(faults)) {
      const began = Date.now();
      await raceSignal(fault(), AbortSignal.timeout(patienceMs));
      await until(() => replies.length >= events);
      seconds[name] = Math.round((Date.now() - began) / 1_000);
      log(`${name}: ${events} tickets are answered, after ${seconds[name]} s`);
    }
    await eventsHandled(mesh);
  } catch (error) {
    trouble.push(`${String(error)}\n${host.stderr().slice(-2_000)}`);
  }
  const deadLetters = await mesh.tasks.deadLetters.list();
  trouble.push(...deadLetters.map(({ message }) => `dead letter: ${message}`));
  const { broken, ...figures } = audit({
    events,
    customers,
    interrupted,
    replies,
    shop,
    clerk,
    staff,
  });
  return {
    events,
    ...figures,
    deadLetters: deadLetters.length,
    seconds,
    broken: [...trouble, ...broken],
  };
}
