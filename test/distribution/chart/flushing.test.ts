import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FLUSHING_BROKER } from "@plexus/core";
import { startBroker, type BrokerConfig } from "@plexus/testing";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { parse } from "yaml";

const read = (...path: string[]) =>
  readFileSync(join(import.meta.dirname, "..", "..", "..", ...path), "utf8");

/** What a broker with this configuration does: `always`, or the seconds between two flushes. */
async function flushing(config: BrokerConfig | string): Promise<unknown> {
  await using broker = await startBroker({ config });
  const { jetstream } = (await (await fetch(`${broker.monitorUrl}/varz`)).json()) as {
    jetstream: { config: { sync_always?: boolean; sync_interval: number } };
  };
  return jetstream.config.sync_always ? "always" : jetstream.config.sync_interval / 1e9;
}

afterEach(() => void vi.unstubAllEnvs());

test("the brokers of the chart flush each write", async () => {
  const { nats } = parse(read("deploy/chart/values.yaml")) as {
    nats: { config: { jetstream: { merge: BrokerConfig } } };
  };
  expect(await flushing({ jetstream: nats.config.jetstream.merge })).toBe("always");
});

test.each([
  "deploy/chart/values.yaml",
  "deploy/compose.yaml",
  "packages/bundle/templates/common/compose.yaml",
  "packages/bundle/templates/python/compose.production.yaml",
  "packages/bundle/templates/tickets/compose.production.yaml",
])("%s pins a broker that flushes the folder of each new file", (file) => {
  const pinned = read(file).match(/(?<=nats:|tag: )[\d.]+(?=-alpine)/g);
  expect(new Set(pinned)).toEqual(new Set([FLUSHING_BROKER]));
});

test.each([
  ["deploy", "nats-3", "node.conf"],
  ["packages/bundle/templates/common", "nats", "nats.conf"],
])(
  "the brokers of %s/compose.yaml flush each write, unless told otherwise",
  async (folder, name, mounted) => {
    const { services } = parse(read(folder, "compose.yaml"), { merge: true }) as {
      services: Record<string, { environment: Record<string, string>; volumes: string[] }>;
    };
    const { environment, volumes } = services[name]!;
    expect(volumes).toContain(`./nats.conf:/etc/nats/${mounted}:ro`);
    const [block] = /^jetstream \{.*?^\}/ms.exec(read(folder, "nats.conf"))!;
    const store = mkdtempSync(join(tmpdir(), "plexus-flushing-"));
    onTestFinished(() => rmSync(store, { recursive: true, force: true }));
    vi.stubEnv("NATS_MAX_FILE_STORE", /:-(.+)\}/.exec(environment["NATS_MAX_FILE_STORE"]!)![1]);
    const withShell = (value?: string) => {
      const asCompose = (_: string, usual: string) => value ?? usual;
      vi.stubEnv(
        "NATS_SYNC_INTERVAL",
        environment["NATS_SYNC_INTERVAL"]!.replace(/\$\{NATS_SYNC_INTERVAL:-(\w+)\}/, asCompose),
      );
      return flushing(block.replace("/data", JSON.stringify(store)));
    };
    expect([await withShell(), await withShell("2m")]).toEqual(["always", 120]);
  },
);

test("deploy/nats.conf needs no store limit, and nats.limit.conf adds one to its settings", async () => {
  const store = mkdtempSync(join(tmpdir(), "plexus-flushing-"));
  onTestFinished(() => rmSync(store, { recursive: true, force: true }));
  const [block] = /^jetstream \{.*?^\}/ms.exec(read("deploy/nats.conf"))!;
  const node = block.replace("/data", JSON.stringify(store));
  vi.stubEnv("NATS_SYNC_INTERVAL", "always");
  expect(await flushing(node)).toBe("always");

  vi.stubEnv("NATS_MAX_FILE_STORE", "20Mi");
  const config = read("deploy/nats.limit.conf").replace("include node.conf", () => node);
  await using broker = await startBroker({ config });
  expect(await (await fetch(`${broker.monitorUrl}/varz`)).json()).toMatchObject({
    jetstream: { config: { max_storage: 20 * 2 ** 20, sync_always: true } },
  });
});
