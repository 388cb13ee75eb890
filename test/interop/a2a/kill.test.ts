import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { TaskState, type Task } from "@a2a-js/sdk";
import { expect, onTestFinished, test } from "vitest";
import { BINDINGS, ask, deskClient, hostDesk, receiver, story } from "../../support/a2a.ts";
import { startPlexus } from "../../support/cli.ts";
import { useGateways } from "../../support/gateway.ts";

const t = useGateways();
const notifying = ({ url }: { url: string }) => ({ taskPushNotificationConfig: { url } });

test("after kill -9 of a gateway, another goes on with its streams and its webhooks, also one that was being delivered", async () => {
  const desk = await hostDesk(await t.join(), { graph: true });
  const [ends, questions] = [await receiver(), await receiver()];
  const gateway = {
    a2a: { grpc: { port: 0 } },
    webhooks: { takeover: 500, pause: 20 },
    outgoing: { trust: [ends.url, questions.url] },
  };
  const folder = mkdtempSync(join(tmpdir(), "plexus-a2a-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(
    join(folder, "mesh.mjs"),
    `export default ${JSON.stringify({ agents: {}, gateway })};`,
  );
  await using doomed = startPlexus(
    ["gateway", "mesh.mjs", "--port", "0", "--json"],
    { PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.name },
    folder,
  );
  const { address } = JSON.parse(await doomed.waitForLine("address")) as { address: string };

  const begun = await Promise.all(
    BINDINGS.map(async (binding) => {
      const request = ask("file", binding, notifying(ends));
      const events = (await deskClient(address, binding)).sendMessageStream(request);
      const { id } = (await events.next()).value!.payload!.value as Task;
      return { binding, request, id, broken: story(events).catch(() => "broken") };
    }),
  );
  questions.silent = true;
  const asking = (await (
    await deskClient(address, "JSONRPC")
  ).sendMessage(ask("refund", {}, notifying(questions)))) as Task;
  await expect.poll(() => questions.got).toHaveLength(1);
  await doomed.kill("SIGKILL");
  questions.silent = false;

  const { url } = await t.gateway(gateway);
  const resumed = [];
  for (const { binding, request, id, broken } of begun) {
    expect(await broken).toBe("broken");
    const client = await deskClient(url, binding);
    // A caller that has not heard the id sends its message again.
    for (const events of [
      client.resubscribeTask({ id, tenant: "" }),
      client.sendMessageStream(request),
    ]) {
      expect((await events.next()).value!.payload!.value).toMatchObject({ id });
      resumed.push({ binding, events });
    }
  }
  desk.finish();
  for (const { binding, events } of resumed) {
    expect((await story(events)).slice(-2)).toEqual([
      `filed ${binding}`,
      TaskState.TASK_STATE_COMPLETED,
    ]);
  }
  expect(desk.filed.toSorted()).toEqual(BINDINGS.toSorted());
  await expect
    .poll(() => new Set(ends.got.map(({ body }) => (body as { task: Task }).task.id)))
    .toEqual(new Set(begun.map(({ id }) => id)));

  const told = (state: string) => ({ task: { id: asking.id, status: { state } } });
  await expect.poll(() => questions.got[1]?.body).toMatchObject(told("TASK_STATE_INPUT_REQUIRED"));
  await (await deskClient(url, "JSONRPC")).sendMessage(ask("", "true", {}, { taskId: asking.id }));
  await expect.poll(() => questions.got.at(-1)?.body).toMatchObject(told("TASK_STATE_COMPLETED"));
});
