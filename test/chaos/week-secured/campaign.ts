import { setTimeout as sleep } from "node:timers/promises";
import { ignoring, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";
import { buildBases } from "../../distribution/containers/images.ts";
import { productionStack } from "../../distribution/containers/production-stack.ts";
import { silent } from "../../support/mesh.ts";
import type { Campaign } from "../campaign.ts";
import { routineOf, until } from "./routine.ts";

const TICKET_MS = 500;
/** Any payload fits, so that a malformed ticket can be published. */
const Tickets = topic("tickets.{customer}", {
  schema: z.looseObject({ customer: z.string() }),
  durable: true,
});

/** The routine of "Going to production" on its cluster, and then three faults that need a person. */
export const securedWeekCampaign: Campaign = {
  summary:
    "the template tickets in containers: 20 deploys, scaling, restarts, a rotation, and alerts",
  async run({ scale, log }) {
    const variables = { ALLOW_STAND_IN: "1", NATS_MAX_FILE_STORE: "64Mi" };
    await using stack = await productionStack(await buildBases(), variables);
    const { compose, shell } = stack;
    await compose("up --build --detach");
    const creds = await compose(
      `exec -T authority node -p 'fs.readFileSync("/secrets/operator/plexus.creds", "utf8")'`,
    );
    await using mesh = await connect({ servers: stack.servers, creds, http: false, log: silent });

    // Compose forgets the log of a removed container, so each is followed from its start.
    const logs = new Map<string, Promise<string>>();
    const follow = async (): Promise<void> => {
      const label = "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME";
      for (const id of (await shell(`docker ps -q --filter "${label}"`)).match(/\w+/g) ?? [])
        if (!logs.has(id)) logs.set(id, shell(`docker logs -f ${id} 2>&1 || true`));
    };
    const broken: string[] = [];
    let sent = 0;
    /** Several seconds mean that the machine starves the brokers, which then miss heartbeats. */
    let slowestMs = 0;
    const load = new AbortController();
    const publishing = (async () => {
      for (; !load.signal.aborted; await sleep(TICKET_MS)) {
        if (sent % 4 === 0) await follow();
        const ticket = { customer: `c${sent++ % 20}`, text: "Please refund my order" };
        const beganAt = Date.now();
        await mesh.publish(Tickets, ticket).catch((error) => broken.push(String(error)));
        slowestMs = Math.max(slowestMs, Date.now() - beganAt);
      }
    })();

    const deploys = Math.ceil(20 * scale);
    const fired = async (): Promise<string[]> => {
      const series = await stack.query('count_over_time(ALERTS{alertstate="firing"}[1d])');
      return [...new Set(series.map(({ metric }) => metric["alertname"]!))];
    };
    const expected = ["PlexusDeadLetters", "PlexusQueueWithoutHost", "PlexusStoreFull"];
    let alerts: string[] = [];
    try {
      for (const [name, step] of Object.entries(routineOf(stack, deploys))) {
        await step();
        log(`${name}: done, after ${sent} tickets; the slowest publish took ${slowestMs} ms`);
      }
      load.abort();
      await publishing;
      const replied = () => mesh.tasks.list({ agent: "replies", state: "completed", limit: sent });
      await until("each ticket has a reply", async () => (await replied()).length === sent);
      await sleep(30_000); // two evaluations of the rules
      const isCalm = async () => (await stack.query('ALERTS{alertstate="pending"}')).length === 0;
      await until("no alert is about to fire", isCalm);
      broken.push(...(await fired()).map((name) => `${name} has fired during the routine`));
      log(`routine: ${sent} replies; ${broken.join(", ") || "no alert"}`);

      await compose("stop replies");
      await mesh.publish(Tickets, { customer: "late", text: "Is anybody there?" });
      await mesh.publish(Tickets, { customer: "malformed" });
      await sleep(15_000);
      await compose("stop triage");
      const large = { customer: "large", text: "x".repeat(200_000) };
      const fill = async (): Promise<void> => {
        for (;;) await mesh.publish(Tickets, large);
      };
      await fill().catch(ignoring("LIMIT_EXCEEDED"));
      const haveFired = async (): Promise<boolean> => {
        alerts = await fired();
        return expected.every((one) => alerts.includes(one));
      };
      await until(`${expected.join(", ")} have fired`, haveFired, 480_000);
    } catch (error) {
      broken.push(String(error).slice(0, 2_000));
      for (const command of ["dlq ls --wide", "task ls --state submitted", "doctor"])
        log(await compose(`run --rm -T cli ${command} 2>&1 || true`));
    }
    load.abort();
    await compose("kill");
    const output = (await Promise.all(logs.values())).join("\n");
    const errors = output.match(/^\{"level":50.*$/gm) ?? [];
    if (broken.length > 0) broken.push(...errors.map((line) => line.slice(0, 500)));
    const mails = output.match(/^to c\d+, #\d+/gm) ?? [];
    const repeats = output.match(/^.*is executed again.*$/gm) ?? [];
    if (mails.length !== sent || new Set(mails).size !== sent)
      broken.push(`${mails.length} mails, ${new Set(mails).size} of them different`);
    const lines = [
      `tickets  ${sent}, ${mails.length} mails, ${repeats.length} repeats logged, ${deploys} deploys`,
      `brokers  confirmed each ticket within ${slowestMs} ms`,
      `alerts   after the faults: ${alerts.join(", ")}`,
      ...[...broken, ...repeats].slice(0, 10),
    ];
    const figures = {
      sent,
      mails: mails.length,
      repeats: repeats.length,
      deploys,
      slowestMs,
      alerts,
    };
    return { ok: broken.length + repeats.length === 0, lines, figures };
  },
};
