// `node deploy/monitoring/dashboards.ts` writes the dashboards' files, and the chart's copy of rules.yml.
import { copyFileSync, writeFileSync } from "node:fs";
import { VizLegendOptionsBuilder } from "@grafana/grafana-foundation-sdk/common";
import {
  DashboardBuilder,
  DatasourceVariableBuilder,
  QueryVariableBuilder,
  VariableRefresh,
} from "@grafana/grafana-foundation-sdk/dashboard";
import { DataqueryBuilder } from "@grafana/grafana-foundation-sdk/prometheus";
import { PanelBuilder } from "@grafana/grafana-foundation-sdk/timeseries";

/** An expression, and the labels that name its lines. */
type Query = readonly [expr: string, by: string];
type Panel = readonly [title: string, unit: string, query: Query];

const SOURCE = { type: "prometheus", uid: "${source}" };
const MESH = 'mesh=~"$mesh"';
const AGENT = '{agent=~"$agent"}';

const max = (series: string, by: string): Query => [`max by (${by}) (${series})`, by];
const sum = (series: string, by: string): Query => [`sum by (${by}) (${series})`, by];
const rate = (series: string, by: string): Query => sum(`rate(${series}[$__rate_interval])`, by);
const ratio = (part: string, whole: string): Query => [
  `${rate(part, "mesh")[0]} / ${rate(whole, "mesh")[0]}`,
  "mesh",
];
const p95 = (buckets: string, by: string): Query => [
  `histogram_quantile(0.95, ${rate(buckets, `${by}, le`)[0]})`,
  by,
];

const PANELS: Record<string, readonly Panel[]> = {
  mesh: [
    ["Alerts", "short", sum('ALERTS{alertstate="firing",alertname=~"Plexus.+"}', "alertname")],
    ["Connected processes", "short", sum("plexus_connected", "job")],
    ["Copies of streams", "short", max("plexus_stream_copies", "stream")],
    ["Questions that wait", "short", max("plexus_questions_waiting", "job")],
    ["Oldest question", "s", max("plexus_question_oldest_age_seconds", "job")],
    ["Lag of subscriptions", "short", max("plexus_subscription_lag", "topic, subscription")],
    ["Runnable events", "short", max("plexus_subscription_runnable", "topic, subscription")],
    [
      "Oldest open event",
      "s",
      max("plexus_subscription_oldest_age_seconds", "topic, subscription"),
    ],
    ["Expired events", "short", max("plexus_subscription_expired", "topic, subscription")],
    ["Schedules", "short", max("plexus_schedules", "state")],
    ["Lateness of schedules", "s", max("plexus_schedule_late_seconds", "state")],
    ["Firings", "ops", rate("plexus_schedule_firings_total", "outcome")],
    ["Certificates expire in", "s", ["job:plexus_expiry_seconds:min - time()", "job, kind"]],
    ["CPU", "percentunit", rate("process_cpu_seconds_total", "job")],
    ["Memory", "bytes", sum("process_resident_memory_bytes", "job")],
    ["Processes that are not ready", "short", sum("plexus_unready", "reason")],
    ["Use of the stores", "percentunit", max("plexus_store_used_ratio > 0", "store")],
  ],
  agents: [
    ["Calls", "reqps", rate('plexus_requests_total{agent=~"$agent",side="server"}', "agent")],
    ["Failed calls", "percentunit", max(`agent:plexus_request_errors:ratio_5m${AGENT}`, "agent")],
    [
      "Response time, p95",
      "s",
      max(`agent:plexus_request_duration_seconds:p95_5m${AGENT}`, "agent"),
    ],
    ["Backlog", "short", max(`plexus_task_backlog${AGENT}`, "agent")],
    ["Oldest task", "s", max(`plexus_task_oldest_age_seconds${AGENT}`, "agent")],
    ["Wait, p95", "s", max(`agent:plexus_task_wait_seconds:p95_5m${AGENT}`, "agent")],
    ["Tasks ended", "ops", rate(`plexus_tasks_total${AGENT}`, "agent, outcome")],
    ["Time of a task, p95", "s", p95(`plexus_task_duration_seconds_bucket${AGENT}`, "agent")],
    ["Dead letters", "ops", rate(`plexus_task_dead_letters_total${AGENT}`, "agent, reason")],
    ["Instances", "short", max(`plexus_registry_instances${AGENT}`, "agent")],
    ["Utilisation", "percentunit", max(`agent:plexus_task_utilisation:ratio_5m${AGENT}`, "agent")],
    ["Calls that wait", "short", sum(`plexus_queue_depth${AGENT}`, "agent")],
    // Not a rate, which would miss the first count of a series.
    [
      "Repeated work, since each process started",
      "short",
      sum(`plexus_repeats_total${AGENT}`, "agent, kind, cause"),
    ],
  ],
  assistants: [
    ["Turns", "ops", rate("plexus_assistant_turns_total", "assistant, outcome")],
    [
      "Time to the first piece, p95",
      "s",
      p95("plexus_assistant_first_piece_seconds_bucket", "assistant"),
    ],
    ["Time of a turn, p95", "s", p95("plexus_assistant_turn_duration_seconds_bucket", "assistant")],
    ["Tool calls", "ops", rate("plexus_assistant_tool_calls_total", "assistant, outcome")],
    [
      "Failed tool calls in five minutes",
      "short",
      sum('tool:plexus_assistant_tool_calls:increase_5m{outcome="failed"}', "assistant, tool"),
    ],
    ["Approvals that wait", "short", max("plexus_assistant_approvals_waiting", "assistant")],
    ["Hosts", "short", max('plexus_agent_hosts{agent=~"assistant-.+"}', "agent")],
  ],
  models: [
    [
      "Cost in the last hour",
      "currencyUSD",
      sum("increase(plexus_llm_cost_usd_total[1h])", "model"),
    ],
    ["Tokens a second", "short", rate("plexus_llm_tokens_total", "model, kind")],
    ["Attempts", "reqps", rate("plexus_llm_attempts_total", "model, outcome")],
    ["Response time, p95", "s", p95("plexus_llm_attempt_duration_seconds_bucket", "model")],
    ["Breakers: 0 closed, 1 half-open, 2 open", "short", max("plexus_breaker_state", "model")],
    ["Cache", "reqps", rate("plexus_llm_cache_total", "outcome")],
  ],
};

/** The three figures of the trading example, whose compose.yaml mounts this dashboard. */
const TRADING: readonly Panel[] = [
  ["Signals a second", "ops", rate("trading_signals_decided_total", "mesh")],
  ["Mean decision", "s", ratio("trading_decision_seconds_total", "trading_decisions_total")],
  [
    "Availability: signals decided within a second",
    "percentunit",
    ratio("trading_signals_served_total", "trading_signals_due_total"),
  ],
  [
    "Availability since the desk started",
    "percentunit",
    max("trading_signals_served_total / trading_signals_due_total", "mesh"),
  ],
];

/** Restricts each series of an expression to the chosen meshes. */
function inMesh(expr: string): string {
  return expr.replaceAll(
    /\b((?:\w+:)?plexus_[\w:]+|(?:process|trading)_\w+|ALERTS)(?:\{([^}]*)\})?/g,
    (_, name: string, matchers?: string) => `${name}{${MESH}${matchers ? `,${matchers}` : ""}}`,
  );
}

/** A variable for the values of a label. "All" also matches the series without that label. */
function choice(label: string, query: string): QueryVariableBuilder {
  return new QueryVariableBuilder(label)
    .datasource(SOURCE)
    .query(query)
    .refresh(VariableRefresh.OnTimeRangeChanged)
    .multi(true)
    .includeAll(true)
    .allValue(".*");
}

function dashboard(name: string, panels: readonly Panel[]): object {
  const board = new DashboardBuilder(`Plexus: ${name}`)
    .uid(`plexus-${name}`)
    .tags(["plexus"])
    .refresh("30s")
    .time({ from: "now-1h", to: "now" })
    .withVariable(new DatasourceVariableBuilder("source").type("prometheus"));
  board.withVariable(choice("mesh", "label_values(plexus_connected, mesh)"));
  if (name === "agents")
    board.withVariable(choice("agent", `label_values({agent!="",${MESH}}, agent)`));
  for (const [n, [title, unit, [expr, by]]] of panels.entries()) {
    const query = new DataqueryBuilder()
      .refId("A")
      .expr(inMesh(expr))
      .legendFormat(by.replaceAll(/\w+/g, "{{$&}}"));
    const panel = new PanelBuilder()
      .id(n + 1)
      .title(title)
      .unit(unit)
      .min(0)
      .span(8)
      .height(8);
    board.withPanel(
      panel
        .datasource(SOURCE)
        .legend(new VizLegendOptionsBuilder().showLegend(true))
        .withTarget(query),
    );
  }
  return board.build();
}

export const dashboards = Object.entries(PANELS).map(([name, panels]) => ({
  file: new URL(`grafana/dashboards/${name}.json`, import.meta.url),
  json: JSON.stringify(dashboard(name, panels)),
}));

export const tradingDashboard = {
  file: new URL("../../packages/examples/trading/monitoring/trading.json", import.meta.url),
  json: JSON.stringify(dashboard("trading", TRADING)),
};

if (process.argv[1] === import.meta.filename) {
  for (const { file, json } of [...dashboards, tradingDashboard]) writeFileSync(file, json);
  // Helm reads only files inside a chart, and npm packs no symbolic link.
  copyFileSync(
    new URL("rules.yml", import.meta.url),
    new URL("../chart/rules.yml", import.meta.url),
  );
}
