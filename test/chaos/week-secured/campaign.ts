import { setTimeout as sleep } from "node:timers/promises";
import { ignoring, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";
import { buildBases } from "../../distribution/containers/images.ts";
import { productionStack } from "../../distribution/containers/production-stack.ts";
import { silent } from "../../support/mesh.ts";
import type { Campaign } from "../campaign.ts";

const AGENTS = ["triage", "customer", "replies"];
const TICKET_MS = 500;
const AUTH = "exec -T authority node node_modules/.bin/plexus auth";
/** Any payload fits, so that a malformed ticket can be published. */
const Tickets = topic("tickets.{customer}", {
  schema: z.looseObject({ customer: z.string() }),
  durable: true,
});

async function until(what: string, holds: () => Promise<boolean>, ms = 180_000): Promise<void> {
  for (const end = Date.now() + ms; !(await holds().catch(() => false)); await sleep(2_000))
    if (Date.now() > end) throw new Error(`Waited in vain until ${what}.`);
}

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
    const load = new AbortController();
    const publishing = (async () => {
      for (; !load.signal.aborted; await sleep(TICKET_MS)) {
        if (sent % 4 === 0) await follow();
        const ticket = { customer: `c${sent++ % 20}`, text: "Please refund my order" };
        await mesh.publish(Tickets, ticket).catch((error) => broken.push(String(error)));
      }
    })();

    const deploys = Math.ceil(20 * scale);
    const restart = async (broker: string): Promise<void> => {
      await compose(`up --detach --no-deps --force-recreate ${broker}`);
      const health = `docker inspect -f '{{.State.Health.Status}}' ${await compose(`ps -q ${broker}`)}`;
      await until(`${broker} is healthy`, async () => (await shell(health)).trim() === "healthy");
    };
    const scaleTo = (count: number) =>
      compose(`up --detach --no-deps --no-recreate --scale triage=${count} triage`);
    const routine: Record<string, () => Promise<unknown>> = {
      async deploys() {
        for (let at = 0; at < deploys; at++) {
          stack.project.write("version.txt", String(at));
          await shell(`sh production/deploy.sh ${AGENTS[at % AGENTS.length]}`);
        }
      },
      scaling: () => scaleTo(5).then(() => sleep(15_000).then(() => scaleTo(3))),
      async "restarts of the brokers"() {
        for (const broker of ["nats-1", "nats-2", "nats-3"]) await restart(broker);
      },
      async "a new disk"() {
        await compose("rm --stop --force nats-2");
        await shell("docker volume rm ${COMPOSE_PROJECT_NAME}_nats-2");
        await restart("nats-2");
      },
      async rotation() {
        await compose(`${AUTH} rotate role triage`);
        await compose(`${AUTH} rotate role triage --retire --timeout 60s`);
      },
    };
    const fired = async (): Promise<string[]> => {
      const series = await stack.query('count_over_time(ALERTS{alertstate="firing"}[1d])');
      return [...new Set(series.map(({ metric }) => metric["alertname"]!))];
    };
    const expected = ["PlexusDeadLetters", "PlexusQueueWithoutHost", "PlexusStoreFull"];
    let alerts: string[] = [];
    try {
      for (const [name, step] of Object.entries(routine)) {
        await step();
        log(`${name}: done, after ${sent} tickets`);
      }
      load.abort();
      await publishing;
      const replied = () => mesh.tasks.list({ agent: "replies", state: "completed", limit: sent });
      await until("each ticket has a reply", async () => (await replied()).length === sent);
      await sleep(30_000); // two evaluations of the rules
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
    }
    load.abort();
    await compose("kill");
    const output = (await Promise.all(logs.values())).join("\n");
    const mails = output.match(/^to c\d+, #\d+/gm) ?? [];
    const repeats = output.match(/^.*is executed again.*$/gm) ?? [];
    if (mails.length !== sent || new Set(mails).size !== sent)
      broken.push(`${mails.length} mails, ${new Set(mails).size} of them different`);
    const lines = [
      `tickets  ${sent}, ${mails.length} mails, ${repeats.length} repeats logged, ${deploys} deploys`,
      `alerts   after the faults: ${alerts.join(", ")}`,
      ...[...broken, ...repeats].slice(0, 10),
    ];
    const figures = { sent, mails: mails.length, repeats: repeats.length, deploys, alerts };
    return { ok: broken.length + repeats.length === 0, lines, figures };
  },
};
