import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { pageBlock, type ProductionStack } from "../../distribution/containers/production-stack.ts";

const AGENTS = ["triage", "customer", "replies"];

export async function until(what: string, holds: () => Promise<boolean>, ms = 180_000) {
  for (const end = Date.now() + ms; !(await holds().catch(() => false)); await sleep(2_000))
    if (Date.now() > end) throw new Error(`Waited in vain until ${what}.`);
}

/** The steps 3, 5 and 6 of "Going to production" by name, each with the commands of that page. */
export function routineOf(
  { project, compose, shell }: ProductionStack,
  deploys: number,
): Record<string, () => Promise<unknown>> {
  const run = (lines: string[]) => shell(lines.join(" && "));
  const healthy = async (service: string, count: number): Promise<void> => {
    await until(`${count} of ${service} are healthy`, async () => {
      const ids = (await compose(`ps -q ${service}`)).replaceAll("\n", " ");
      const states = await shell(`docker inspect -f '{{.State.Health.Status}}' ${ids}`);
      return states === "healthy\n".repeat(count);
    });
  };
  const [deploy, scale] = pageBlock("deploy.sh");
  return {
    async deploys() {
      // A label makes a new image without installing the packages again, which takes a minute.
      // The first deploy replaces all agents, as the page does, and each later one replaces one.
      for (let at = 0; at < deploys; at++) {
        appendFileSync(project.path("Dockerfile"), `LABEL release=${at}\n`);
        const agents = at === 0 ? "$&" : AGENTS[(at - 1) % AGENTS.length]!;
        await run([deploy!.replace(AGENTS.join(" "), agents)]);
      }
    },
    async scaling() {
      for (const count of [6, 3]) {
        await run([scale!.replace("triage=6", `triage=${count}`)]);
        await healthy("triage", count);
      }
    },
    renewal: () => run(pageBlock("auth issue")),
    rotation: () => run(pageBlock("auth rotate")),
    async "restarts of the brokers"() {
      for (const broker of ["nats-1", "nats-2", "nats-3"]) {
        await run(pageBlock("--force-recreate").map((line) => line.replace("nats-2", broker)));
        await healthy(broker, 1);
      }
    },
    async "a new disk"() {
      const lines = pageBlock("docker volume rm");
      await run(lines.map((line) => line.replace("shop_", "${COMPOSE_PROJECT_NAME}_")));
      await healthy("nats-2", 1);
    },
  };
}
