import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { afterAll, beforeAll, describe, expect, inject, test, vi } from "vitest";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";
import { hasPrometheus } from "../../support/prometheus.ts";
import { sized } from "../../support/size.ts";
import { tool } from "./compose-tool.ts";
import { pageBlock, productionStack, type ProductionStack } from "./production-stack.ts";

const images = inject("images");
const patiently = { timeout: 180_000, interval: 2_000 };
const Tickets = topic("tickets.{customer}", {
  schema: z.object({ customer: z.string(), text: z.string() }),
  durable: true,
});

/** A block of the page as one command, with the backup and the keys inside the scratch project. */
const inProject = (text: string) => pageBlock(text).join(" && ").replaceAll("../", "");

/** The short run ends after the first deployment. */
const isFull = sized(false, true);

// Each test goes on where the one before has left the cluster, as a reader of the page does.
describe.skipIf(!images || !tool || !hasPrometheus)("Going to production", () => {
  const [init, , up, publish, logs, ...more] = pageBlock("plexus init");
  const [deploy, scale] = pageBlock("deploy.sh");
  const [inbox, answer] = pageBlock("inbox answer");
  let stack: ProductionStack;
  beforeAll(async () => void (stack = await productionStack(images!)), 600_000);
  afterAll(() => stack?.[Symbol.asyncDispose](), 600_000);

  const replies = () => stack.shell(logs!.replace(" --follow", ""));
  const edit = (file: string, from: string | RegExp, to: string) =>
    stack.project.write(file, readFileSync(stack.project.path(file), "utf8").replace(from, to));
  /** What `docker inspect` says of each container of these services. */
  const inspect = async (field: string, services: string) => {
    const ids = (await stack.compose(`ps -q ${services}`)).replaceAll("\n", " ");
    return (await stack.shell(`docker inspect -f '{{.${field}}}' ${ids}`)).trim().split("\n");
  };
  const questions = async () =>
    JSON.parse(await stack.shell(`${inbox} --json --limit 1000`)) as { id: string; text: string }[];

  test("answers a ticket on a secured cluster with the five commands of its page", async () => {
    expect([init, more]).toEqual([expect.stringMatching(/ init shop --template tickets$/), []]);
    for (const file of ["keys/a", "old.tgz", "agents/k/operator.nk", "agents/b/1-a.snapshot"])
      stack.project.write(file, "secret");
    await stack.shell(up!);
    await stack.shell(publish!);
    await expect.poll(replies, patiently).toContain("to ada, #1");
    const count = async (query: string) => (await stack.query(query)).length;
    await expect.poll(() => count('plexus_connected{mesh="plexus"} == 1'), patiently).toBe(7);
    await expect.poll(() => count('plexus_store_used_ratio{store="broker"}'), patiently).toBe(1);
    await expect.poll(() => count("plexus_monitor_up == 0"), patiently).toBe(0);
  }, 600_000);

  test("has no key, backup or .env in its image", async () => {
    const list = `fs.globSync(["*", ".*", "agents/*/*"]).join(" ")`;
    const files = await stack.compose(`exec -T authority node -p '${list}'`);
    expect(files).toContain("mesh.ts");
    expect(files).not.toMatch(/keys|\.env|\.tgz|\.nk|\.snapshot/);
  }, 600_000);

  test.runIf(isFull)(
    "releases new code and roles to the agents and to the pruner",
    async () => {
      appendFileSync(stack.project.path(".env"), "ALLOW_STAND_IN=1\n");
      // Later builds start from the first image, because installing the packages takes a minute.
      const [first] = await inspect("Image", "authority");
      stack.project.write("Dockerfile", `FROM ${first}\nCOPY . .\n`);
      edit("roles.ts", "hosts: [Replies]", '$&, operates: ["questions"]');
      edit("agents/replies.ts", /^/, 'import { z } from "zod";\n');
      edit("agents/replies.ts", /async send.*\n/, `$&${pageBlock("questions.ask").join("\n")}\n`);
      expect(await stack.shell(deploy!)).toMatch(/Left as they were: .*prometheus/);
      expect(await inspect("Image", "triage customer replies prune monitor")).not.toContain(first);
      await stack.shell(publish!.replace("ada", "bob"));
      await expect.poll(questions, patiently).toHaveLength(1);
    },
    900_000,
  );

  test.runIf(isFull)(
    "refuses a release that open work does not fit, and never starts it",
    async () => {
      const [released] = await inspect("Image", "replies");
      edit("contracts.ts", "const Reply = z.object({", "$& subject: z.string(),");
      await expect(stack.shell(deploy!.replace("triage customer ", ""))).rejects.toMatchObject({
        stdout: expect.stringMatching(/cannot continue.*subject/s),
      });
      await stack.shell(scale!.replace("triage=6 triage", "replies=2 replies"));
      expect(await inspect("Image", "replies")).toEqual([released, released]);
    },
    600_000,
  );

  test.runIf(isFull)(
    "restores a backup made under load with a broker down, with its open approval",
    async () => {
      const { id, text } = (await questions())[0]!;
      expect(text).toContain("Send to bob");
      const read = `fs.readFileSync("/secrets/operator/plexus.creds", "utf8")`;
      const creds = await stack.compose(`exec -T authority node -p '${read}'`);
      const confirmed: string[] = [];
      let before: string[];
      {
        await using mesh = await connect({
          servers: stack.servers,
          creds,
          http: false,
          log: silent,
        });
        await stack.compose("kill nats-1");
        await using load = new AsyncDisposableStack();
        const publishing = (async () => {
          for (let sent = 0; !load.disposed; await sleep(500)) {
            const customer = `load-${sent++}`;
            await mesh.publish(Tickets, { customer, text: "Please book a room" }).then(
              () => confirmed.push(customer),
              () => undefined, // the cluster may be electing a leader
            );
          }
        })();
        load.defer(() => publishing);
        await vi.waitUntil(() => confirmed.length >= 3, { ...patiently, interval: 100 });
        before = [...confirmed];
        await stack.shell(inProject("backup.sh"));
        expect(confirmed.length).toBeGreaterThan(before.length);
      }

      const [, restore] = inProject("restore.sh").split(" && ");
      await expect(stack.shell(restore!)).rejects.toThrow("this project has keys and data");
      await stack.shell(inProject("restore.sh").replace("--volumes", "$& --timeout 0"));

      await expect.poll(questions, patiently).toContainEqual(expect.objectContaining({ id, text }));
      expect(await replies()).not.toContain("to bob, #1");
      await stack.shell(answer!.replace("<id>", `'${id}'`));
      await expect.poll(replies, patiently).toContain("to bob, #1");

      // The tickets of the load are not lost either. On a starved machine, a call may time out
      // during the election, and its ticket is then a dead letter.
      const lost = async () => {
        const letters = await stack.compose("run --rm cli dlq ls --json --limit 1000");
        const found = JSON.stringify(await questions()) + letters;
        return before.filter((customer) => !new RegExp(`${customer}\\b`).test(found));
      };
      await expect.poll(lost, patiently).toEqual([]);
    },
    900_000,
  );
});
