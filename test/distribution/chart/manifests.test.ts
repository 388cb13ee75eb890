import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { ScaledObject, type IScaledObject } from "@kubernetes-models/keda/keda.sh/v1alpha1";
import { ServiceMonitor } from "@kubernetes-models/prometheus-operator/monitoring.coreos.com/v1";
import type { IDeployment } from "kubernetes-models/apps/v1";
import type { INetworkPolicy } from "kubernetes-models/networking.k8s.io/v1";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { prometheusProgram } from "../../support/prometheus.ts";
import {
  Project,
  expanded,
  find,
  helm,
  namesOf,
  noHelm,
  podOf,
  root,
  type Manifest,
} from "./helm.ts";

const run = promisify(execFile);

/** Switches on what the mesh file does not. */
const EVERYTHING = {
  imagePullSecrets: ["registry"],
  workingDir: "/app",
  agents: {
    echo: {
      hpa: { min: 2, max: 4 },
      image: "shop:2",
      pod: { resources: { limits: { memory: "1Gi" } } },
    },
    graphs: {
      keda: {
        min: 0,
        max: 3,
        backlog: 2.5,
        agents: ["clerk", "packer"],
        subscriptions: ["ledger"],
      },
    },
    feed: { replicas: 0, pod: { env: { PLEXUS_ZONE: "a" }, serviceAccountName: "feed" } },
  },
  pod: {
    envFromSecrets: ["models"],
    labels: { team: "shop" },
    annotations: { note: "1" },
    nodeSelector: { pool: "agents" },
    tolerations: [{ key: "agents", operator: "Exists" }],
    priorityClassName: "high",
    volumes: [{ name: "cache", emptyDir: {} }],
    volumeMounts: [{ name: "cache", mountPath: "/cache" }],
  },
  gateway: { tls: true, hpa: { min: 2, max: 6, cpu: 50 } },
  credentials: { enabled: true, caSecret: "nats-tls" },
  serviceMonitor: { enabled: true, labels: { release: "prometheus" } },
  keda: { prometheus: "http://prometheus:9090" },
  networkPolicy: { restrictEgress: true, egress: [{ ports: [{ port: 443 }] }], gatewayFrom: [] },
  nats: { config: { nats: { tls: { enabled: true } }, merge: { $include: "users.conf" } } },
};

function moduleOf({ apiVersion, kind }: Manifest): string {
  const library =
    {
      [ScaledObject.kind]: "@kubernetes-models/keda",
      [ServiceMonitor.kind]: "@kubernetes-models/prometheus-operator",
      PrometheusRule: "@kubernetes-models/prometheus-operator",
    }[kind] ?? "kubernetes-models";
  return `${library}/${apiVersion}/${kind}`;
}

const replicas = (all: Manifest[]) =>
  ["agent-echo", "agent-feed", "agent-graphs", "agent-night-clerk", "gateway"].map(
    (name) => find<IDeployment>(all, "Deployment", `shop-${name}`).spec!.replicas,
  );

const ports = (all: Manifest[], name: string) =>
  find<INetworkPolicy>(all, "NetworkPolicy", name).spec!.ingress!.map(
    (rule) => rule.ports![0]!.port,
  );

const arrived = (text = "") => expanded(text, { PLEXUS_MESH: "007" });

const series = (name: string, labels: string, values: string, namespace = "prod") => ({
  series: `plexus_${name}{namespace="${namespace}",mesh="shop",${labels}}`,
  values,
});

describe.skipIf(noHelm)("the chart", () => {
  let project: Project;
  let chart: string;
  let usual: Manifest[];
  let everything: Manifest[];

  const limit = (name: string) => podOf(everything, name).container.resources!.limits!["memory"];

  const zone = (name: string) =>
    podOf(everything, name).container.env!.filter((one) => one.name === "PLEXUS_ZONE");

  afterAll(() => project[Symbol.dispose]());
  beforeAll(async () => {
    project = new Project();
    ({ chart } = await project.render("--open"));
    [usual, everything] = await Promise.all([
      project.template(chart),
      project.template(chart, EVERYTHING),
    ]);
  });

  test("passes Helm's linter", async () => {
    expect(await helm("lint", "--strict", chart)).toContain("0 chart(s) failed");
  });

  test("has a Deployment for each agent and service, with a budget and a network policy", () => {
    const agents = ["echo", "feed", "graphs", "night-clerk"].map((name) => `shop-agent-${name}`);
    const all = [
      ...agents,
      "shop-autoscaler",
      "shop-console",
      "shop-gateway",
      "shop-monitor",
      "shop-pruner",
    ];
    expect(namesOf(usual, "Deployment")).toEqual(all);
    expect(namesOf(usual, "PodDisruptionBudget")).toEqual(all);
    expect(namesOf(usual, "NetworkPolicy")).toEqual([...all, "shop-brokers"]);
  });

  test("makes objects that the schemas of Kubernetes, KEDA and the Prometheus operator accept", async () => {
    expect(new Set(everything.map(({ kind }) => kind)).size).toBe(13);
    for (const manifest of [...usual, ...everything]) {
      const models = (await import(moduleOf(manifest))) as Record<
        string,
        new (data: object) => { validate(): void }
      >;
      new models[manifest.kind]!(manifest).validate();
    }
  });

  // The schemas let unknown fields pass.
  test("makes no field that their types do not know", async () => {
    const misspelt = { ...find(usual, "Service", "shop-gateway"), spec: { selektor: {} } };
    const lines = [misspelt, ...usual, ...everything].map(
      (one, index) =>
        `export const _${index}: import("${moduleOf(one)}").I${one.kind} = ${JSON.stringify(one)};`,
    );
    mkdirSync(join(root, ".cache"), { recursive: true });
    const cwd = mkdtempSync(join(root, ".cache", "chart-"));
    try {
      const compilerOptions = {
        noEmit: true,
        strict: true,
        skipLibCheck: true,
        module: "nodenext",
        types: [],
      };
      writeFileSync(join(cwd, "tsconfig.json"), JSON.stringify({ compilerOptions }));
      writeFileSync(join(cwd, "all.mts"), lines.join("\n"));
      const { stdout } = await run(
        join(root, "node_modules", ".bin", "tsc"),
        ["--singleThreaded"],
        { cwd },
      ).catch((error: { stdout: string }) => error);
      expect(stdout.trim().split("\n")).toEqual([expect.stringMatching(/^all\.mts\(1,.*selektor/)]);
    } finally {
      rmSync(cwd, { recursive: true, force: true });
    }
  });

  test("leaves the number of replicas to whatever scales a workload", () => {
    expect(replicas(usual)).toEqual([2, 1, 1, undefined, 2]);
    expect(replicas(everything)).toEqual([undefined, 0, undefined, undefined, undefined]);
  });

  test("gives no pod root or a writable image, and only the autoscaler a token", () => {
    for (const name of namesOf(everything, "Deployment")) {
      expect(podOf(everything, name)).toMatchObject({
        automountServiceAccountToken: name === "shop-autoscaler",
        securityContext: { runAsNonRoot: true, seccompProfile: { type: "RuntimeDefault" } },
        container: {
          securityContext: { readOnlyRootFilesystem: true, capabilities: { drop: ["ALL"] } },
        },
      });
      const secrets = podOf(everything, name).volumes!.flatMap(
        ({ secret }) => secret?.secretName ?? [],
      );
      expect(secrets).toEqual([`${name.replace("pruner", "provisioner")}-creds`, "nats-tls"]);
    }
    expect(find(everything, "Role", "shop-autoscaler")).toHaveProperty("rules", [
      {
        apiGroups: ["apps"],
        resources: ["deployments/scale"],
        resourceNames: ["shop-agent-night-clerk"],
        verbs: ["get", "patch"],
      },
    ]);
  });

  test("runs no agent as process 1, which would ignore SIGTERM", () => {
    for (const name of namesOf(everything, "Deployment"))
      expect(podOf(everything, name).shareProcessNamespace).toBe(true);
  });

  test("keeps the settings of one pod from the others", () => {
    expect([limit("shop-agent-echo"), limit("shop-agent-feed")]).toEqual(["1Gi", "512Mi"]);
    expect(zone("shop-agent-feed")).toEqual([{ name: "PLEXUS_ZONE", value: "a" }]);
    expect(zone("shop-gateway")).toMatchObject([{ valueFrom: { fieldRef: {} } }]);
  });

  test("admits no pod where a list of peers is empty", () => {
    expect(ports(usual, "shop-gateway")).toEqual([8080, 4280]);
    expect(ports(everything, "shop-gateway")).toEqual([8080]);
    expect(ports(usual, "shop-console")).toEqual([8080]);
    expect(ports(usual, "shop-agent-feed")).toEqual([]);
  });

  test("lets the pods of an agent watch each other", () => {
    expect(ports(usual, "shop-agent-echo")).toEqual([8080, 8080]);
  });

  test.each([
    ["shop", {}, "nats://shop-nats.prod.svc:4222"],
    ["gnats", {}, "nats://gnats.prod.svc:4222"],
    ["shop", { nats: { ...EVERYTHING.nats, fullnameOverride: "bus" } }, "tls://bus.prod.svc:4222"],
    ["shop", { nats: { enabled: false }, brokers: "tls://a:1,tls://b:2" }, "tls://a:1,tls://b:2"],
  ])("finds the brokers of release %s with %j", async (release, values, value) => {
    const { container } = podOf(
      await project.template(chart, values, release),
      `${release}-monitor`,
    );
    expect(container.env).toContainEqual({ name: "PLEXUS_SERVERS", value });
  });

  test("hands any text of a mesh file to the process as it is", async () => {
    const texts = [
      [
        "no",
        "~",
        "1_000",
        "0o7",
        "1e3",
        "12:30",
        "2026-01-01",
        "",
        " a ",
        "*a",
        "a: b #c",
        "'\"\\",
      ],
      ['{{ fail "evaluated" }}', "<no value>", "$(PLEXUS_MESH)", "$$", "a\n---\nkind: Secret\n"],
      ["\t\r\u001b\u007f\u0085\u2028\ufeff", "größe 🙂", "word ".repeat(40)],
    ].flat();
    const env = {
      ...Object.fromEntries(texts.map((text, index) => [`V${index}`, text])),
      N: "n",
      on: "on",
    };
    const agents = {
      no: { module: "./echo.ts", args: texts },
      "1e3": { module: "./echo.ts" },
    };
    const rendered = await project.render(
      project.meshFile({ mesh: "007", agents }),
      "--open",
      "--release",
      "y",
    );
    const all = await project.template(rendered.chart, { agents: { no: { pod: { env } } } }, "y");
    const { container } = podOf(all, "y-agent-no");
    expect(container.args!.map(arrived)).toEqual(["echo.ts", ...texts]);
    expect(
      Object.fromEntries(container.env!.map(({ name, value }) => [name, arrived(value)])),
    ).toMatchObject({
      ...env,
      PLEXUS_MESH: "007",
      PLEXUS_NAME: "no",
    });
    expect(namesOf(all, "Deployment")).toContain("y-agent-1e3");
  });

  test("gives KEDA the sum of the backlogs, 0 without a queue, and nothing from a blind monitor", async () => {
    const { spec } = find<IScaledObject>(everything, "ScaledObject", "shop-agent-graphs");
    const { query, threshold } = spec.triggers[0]!.metadata;
    expect(threshold).toBe("2.5");
    const at = (eval_time: string, ...values: number[]) => ({
      expr: query,
      eval_time,
      exp_samples: values.map((value) => ({ labels: "{}", value })),
    });
    const input_series = [
      series("monitor_up", 'source="queues"', "1 1 0"),
      series("task_backlog", 'agent="clerk",pod="a"', "_ 5 stale"),
      series("task_backlog", 'agent="clerk",pod="b"', "_ 5 stale"),
      series("task_backlog", 'agent="packer"', "_ 2 stale"),
      series("task_backlog", 'agent="other"', "9 9 9"),
      series("task_backlog", 'agent="clerk"', "9 9 9", "staging"),
    ];
    const tests = [
      { interval: "1m", input_series, promql_expr_test: [at("0m", 0), at("1m", 7), at("2m")] },
      // A listener without a host, with its events queued as tasks, and paused; and a named subscription.
      {
        interval: "1m",
        input_series: [
          series("task_backlog", 'agent="clerk"', "0 4 4"),
          series("task_runnable", 'agent="clerk"', "0 4 0"),
          series("subscription_runnable", 'agent="clerk",subscription="clerk.file"', "3 4 0"),
          series("subscription_runnable", 'subscription="ledger",pod="a"', "6"),
          series("subscription_runnable", 'subscription="ledger",pod="b"', "6"),
        ],
        promql_expr_test: [
          at("0m", 3),
          at("1m", 4),
          at("2m", 0),
          { ...at("0m", 6), expr: spec.triggers[1]!.metadata["query"] },
        ],
      },
    ];
    const file = project.write("query.test.yml", JSON.stringify({ tests }));
    expect(
      (await run(await prometheusProgram("promtool"), ["test", "rules", file])).stdout,
    ).toContain("SUCCESS");
  });

  test("lets KEDA take no replica away while it cannot read the backlog", () => {
    expect(find(everything, "ScaledObject", "shop-agent-graphs")).toMatchObject({
      spec: { fallback: { replicas: 1, behavior: "currentReplicasIfHigher" } },
    });
  });

  const keda = { min: 0, max: 2, backlog: 1 };
  const agent = { module: "a.ts" };
  test.each<[object, string | RegExp]>([
    [
      { agents: { Night_Clerk: { hpa: { min: 1, max: 2 } } } },
      "Night_Clerk has autoscaled and hpa",
    ],
    [{ agents: { Night_Clerk: { keda } } }, "Night_Clerk has autoscaled and keda"],
    [{ agents: { echo: { keda, hpa: { min: 1, max: 2 } } } }, "echo has hpa and keda"],
    [{ agents: { echo: { keda } } }, "Set keda.prometheus"],
    [{ gateway: { hpa: { min: 3, max: 2 } } }, "gateway has a min above its max"],
    [{ agents: { "night-clerk": agent } }, "Night_Clerk and night-clerk would both be"],
    [{ agents: { ["a".repeat(53)]: agent } }, "at most 63 characters"],
    [{ agents: { a_: agent } }, "ends with a letter or digit"],
    [{ agents: { echo: { replica: 2 } } }, /replica\b.* not allowed/],
    [{ pod: { env: { PLEXUS_SERVERS: "a" } } }, "The chart sets PLEXUS_SERVERS"],
    [{ brokers: "nats://a" }, "Choose one"],
    [{ nats: { enabled: false } }, "Choose one"],
    [{ nats: { enabled: false }, brokers: "nats://a:b@c" }, "holds a login"],
    [{ nats: { config: { jetstream: { memoryStore: { enabled: false } } } } }, "Plexus needs"],
    [{ credentials: { enabled: true } }, "would admit every client"],
    [
      {
        credentials: { enabled: true },
        nats: { config: { merge: { accounts: {}, no_auth_user: "a" } } },
      },
      "To keep an open release as it is, render with --open",
    ],
    [{ nats: { config: { cluster: { tls: { enabled: true } } } } }, "Set nats.tlsCA.enabled"],
    [{ image: "" }, "image is empty"],
  ])("refuses %j", async (values, message) => {
    await expect(project.template(chart, values)).rejects.toThrow(message);
  });

  test("prints the name that the gateway serves, and commands that log in", async () => {
    // `helm template` leaves the notes out.
    const { chart: own } = await project.render("--open");
    writeFileSync(
      join(own, "templates", "notes.yaml"),
      'kind: Notes\nmetadata: { name: notes }\ntext: {{ include (print .Template.BasePath "/NOTES.txt") . | quote }}',
    );
    const notes = async (values: object) =>
      find<{ text: string }>(await project.template(own, values), "Notes", "notes").text;
    const [open, secured] = await Promise.all([notes({}), notes(EVERYTHING)]);

    const url = "http://shop-gateway.prod.svc:4280";
    expect(podOf(usual, "shop-gateway").container.args!.slice(-2)).toEqual(["--url", url]);
    expect(open).toContain(`The gateway is at ${url}.`);
    expect(open).not.toContain("--creds");
    expect(secured).toMatch(/plexus token issue .* --creds \S+admin\.creds/);
  });

  test("takes the values of its page", async () => {
    const page = readFileSync(join(root, "docs", "operating", "kubernetes.md"), "utf8");
    const files = [...page.matchAll(/```yaml\n(.*?)```/gs)].flatMap(([, values], index) => [
      "--values",
      project.write(`page-${index}.yaml`, values!.replaceAll("triage", "echo")),
    ]);
    const text = await helm("template", "shop", chart, "--namespace", "prod", ...files);
    expect(text).toContain("kind: ServiceMonitor");
    expect(text).toContain("tls://shop-nats.prod.svc:4222");
    expect(page).toContain("`shop-nats.prod.svc`");
  });
});
