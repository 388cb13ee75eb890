import { ChurnSet, MAX_TIMER_MS, type WaitingReason } from "@plexus/core";
import { Registry } from "prom-client";
import {
  fastCounter,
  fastGauge,
  ScrapedHistogram,
  type Cell,
  type CellFamily,
  type HistogramCell,
  type HistogramFamily,
} from "./histogram.ts";

// In seconds. Dense in the usual range of agent calls (0.1 ms to 100 ms), and wide enough for slow model calls.
const LATENCY_BUCKETS = [
  0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
  30, 60,
];
const WAIT_BUCKETS = [0.005, 0.025, 0.1, 0.5, 1, 2.5, 5, 15, 60, 300, 900, 3_600];

/** The request metrics of one capability, on either the client side or the server side. */
export interface RequestMetrics {
  readonly duration: HistogramCell;
  readonly ok: Cell;
  failed(code: string): Cell;
}

/** The metrics of one capability's tasks that ended in this process. */
export interface TaskMetrics extends RequestMetrics {
  readonly wait: HistogramCell;
}

/** The metrics of one mesh connection; leases and states add their own. Labels come from contracts and fixed sets, never from ids. */
export class Metrics {
  readonly registry = new Registry();
  readonly work = new OpenWork(this.registry);
  readonly #refresh: () => void;
  readonly #duration = this.#seconds(
    "plexus_request_duration_seconds",
    "Time from request to answer, as the client or the server side saw it",
    ["agent", "capability", "side"],
  );
  readonly #requests = this.#counter(
    "plexus_requests_total",
    "Requests by outcome (ok or an error code)",
    ["agent", "capability", "side", "outcome"],
  );
  readonly #latency = this.#seconds(
    "plexus_message_latency_seconds",
    "From the sender's clock to the receiver's",
    ["kind"],
  );
  readonly requestLatency = this.#latency.with({ kind: "request" });
  readonly responseLatency = this.#latency.with({ kind: "response" });
  readonly eventLatency = this.#latency.with({ kind: "event" });
  readonly #tasks = this.#counter(
    "plexus_tasks_total",
    "Tasks that ended here (ok or an error code)",
    ["agent", "capability", "outcome"],
  );
  readonly #taskDuration = this.#seconds(
    "plexus_task_duration_seconds",
    "From the delivery of a task to its recorded result",
    ["agent", "capability"],
  );
  readonly #taskWait = new ScrapedHistogram(
    this.registry,
    "plexus_task_wait_seconds",
    "From when an attempt of a task was due to its delivery",
    ["agent", "capability"],
    WAIT_BUCKETS,
  ).family;
  readonly firings = this.#counter(
    "plexus_schedule_firings_total",
    "What became of the times of schedules",
    ["agent", "outcome"],
  );
  readonly taskRetries = this.#counter(
    "plexus_task_retries_total",
    "Attempts that will be repeated",
    ["agent", "capability"],
  );
  readonly taskReassigned = this.#counter(
    "plexus_task_reassignments_total",
    "Tasks executed again here, as their instance was lost or fell silent",
    ["agent", "capability"],
  );
  readonly taskSurplus = this.#counter(
    "plexus_task_surplus_executions_total",
    "Executions whose result came too late to be recorded",
    ["agent", "capability"],
  );
  readonly repeats = this.#counter(
    "plexus_repeats_total",
    "Work executed again here because its result was never recorded",
    ["agent", "kind", "cause"],
  );
  readonly deadLetters = this.#counter("plexus_task_dead_letters_total", "Tasks given up, by why", [
    "agent",
    "capability",
    "reason",
  ]);
  readonly tasksRunning = fastGauge(
    this.registry,
    "plexus_tasks_running",
    "Tasks being worked on",
    ["agent"],
    () => this.#refresh(),
  );
  readonly taskSlots = this.#gauge("plexus_task_slots", "Tasks that can be worked on at once", [
    "agent",
  ]);
  readonly tasksUnrecorded = this.#gauge(
    "plexus_tasks_unrecorded",
    "Tasks that have ended here, and keep their slot as the broker refuses the result",
    ["agent"],
  );
  readonly inflight = fastGauge(
    this.registry,
    "plexus_inflight",
    "Requests being handled",
    ["agent"],
    () => this.#refresh(),
  );
  readonly queueDepth = this.#gauge("plexus_queue_depth", "Requests waiting for a slot", ["agent"]);
  readonly instances = this.#gauge(
    "plexus_registry_instances",
    "Live instances this process knows",
    ["agent"],
  );
  readonly partitionsOwned = this.#gauge(
    "plexus_shard_partitions_owned",
    "Partitions of entities that this process owns",
    ["agent"],
  );
  readonly activeKeys = this.#gauge("plexus_entity_keys_active", "Keys of entities in memory", [
    "agent",
  ]);
  readonly missingReplicas = this.#gauge(
    "plexus_stream_replicas_missing",
    "Replicas that streams lack, as the one process of the mesh that looks after them knows",
    ["stream"],
  );
  readonly badMessages = this.#counter("plexus_bad_messages_total", "Messages refused, by code", [
    "code",
  ]);
  readonly untrusted = this.#counter(
    "plexus_untrusted_messages_total",
    "Messages refused for their signature, by reason",
    ["reason"],
  );
  readonly published = this.#counter("plexus_events_published_total", "Events published", [
    "topic",
  ]);
  readonly appended = this.#counter(
    "plexus_journal_appends_total",
    "Appends to journals by outcome (ok or an error code)",
    ["journal", "outcome"],
  );
  readonly received = this.#counter(
    "plexus_events_received_total",
    "Events handed to subscribers",
    ["topic"],
  );
  readonly cascades = this.#counter(
    "plexus_cascades_stopped_total",
    "Messages refused as their chain was too long or its budget used up, by the loop that it goes through",
    ["loop"],
  );
  readonly lost = this.#counter("plexus_events_lost_total", "Events known to be lost, by why", [
    "topic",
    "reason",
  ]);
  readonly handlerErrors = this.#counter(
    "plexus_event_handler_errors_total",
    "Subscribers that threw",
    ["topic"],
  );
  readonly redelivered = this.#counter(
    "plexus_events_redelivered_total",
    "Stored events that were delivered here, and not for the first time",
    ["topic", "subscription"],
  );
  readonly givenUp = this.#counter(
    "plexus_events_given_up_total",
    "Stored events that a named subscription has moved past, as they failed too often",
    ["topic", "subscription"],
  );
  readonly retries = this.#counter(
    "plexus_retries_total",
    "Calls tried at another instance, by why",
    ["agent", "reason"],
  );
  readonly crossZone = this.#counter(
    "plexus_calls_cross_zone_total",
    "Calls sent to an instance in another zone",
    ["agent", "from_zone", "to_zone"],
  );
  readonly avoided = this.#counter(
    "plexus_instances_avoided_total",
    "Times that this process began to avoid an instance, by why",
    ["agent", "capability", "reason"],
  );
  readonly frames = this.#counter("plexus_frames_total", "NATS messages sent").with({});
  readonly frameEnvelopes = this.#counter(
    "plexus_frame_envelopes_total",
    "Envelopes sent in them",
  ).with({});
  readonly auditLost = this.#counter(
    "plexus_audit_lost_total",
    "Entries of the audit trail for which this process had no room",
  ).with({});
  readonly reconnects = this.#counter(
    "plexus_reconnects_total",
    "Connections to the broker regained",
  ).with({});
  readonly renewals = this.#counter(
    "plexus_credentials_renewals_total",
    "Connections replaced by one with newer credentials",
  ).with({});
  readonly credentialsExpiry = this.#gauge(
    "plexus_credentials_expiry_seconds",
    "When the credentials in use expire, since the epoch; 0 if they do not",
  ).with({});
  readonly memoryBudget = this.#gauge(
    "plexus_memory_budget_bytes",
    "The memory that open work and caches may use in this process",
  ).with({});
  readonly memoryReserved = this.#gauge(
    "plexus_memory_reserved_bytes",
    "The part of the memory budget that is in use",
    ["use"],
  );
  readonly memoryWaiting = this.#gauge(
    "plexus_memory_waiting",
    "Pieces of work that wait for room in the memory budget",
    ["use"],
  );
  readonly certificateExpiry = this.#gauge(
    "plexus_certificate_expiry_seconds",
    "When a certificate expires, since the epoch: that of the broker, or this process's identity",
    ["kind"],
  );
  readonly unready = this.#gauge("plexus_unready", "1 while /readyz fails for this reason", [
    "reason",
  ]);
  readonly refusedWrites = this.#counter(
    "plexus_writes_refused_total",
    "Writes refused because the broker's or the account's storage is full",
  ).with({});
  readonly connected = this.#gauge("plexus_connected", "1 while connected to the broker").with({});

  /** @param refresh sets the gauges, before each scrape */
  constructor(refresh: () => void) {
    this.#refresh = refresh;
  }

  tasksOf(agent: string, capability: string): TaskMetrics {
    const labels = { agent, capability };
    const outcome = (name: string) => this.#tasks.with({ ...labels, outcome: name });
    return {
      duration: this.#taskDuration.with(labels),
      wait: this.#taskWait.with(labels),
      ok: outcome("ok"),
      failed: outcome,
    };
  }

  requests(agent: string, capability: string, side: "client" | "server"): RequestMetrics {
    const labels = { agent, capability, side };
    const outcome = (name: string) => this.#requests.with({ ...labels, outcome: name });
    return { duration: this.#duration.with(labels), ok: outcome("ok"), failed: outcome };
  }

  #counter(name: string, help: string, labels: string[] = []): CellFamily {
    return fastCounter(this.registry, name, help, labels);
  }

  #gauge(name: string, help: string, labels: string[] = []): CellFamily {
    return fastGauge(this.registry, name, help, labels);
  }

  #seconds(name: string, help: string, labels: string[]): HistogramFamily {
    return new ScrapedHistogram(this.registry, name, help, labels, LATENCY_BUCKETS).family;
  }
}

interface WorkEntry {
  readonly kind: string;
  readonly owner: string;
  readonly state: string;
  readonly since: number;
}

/** A pause before the next execution. No reason means an ordinary retry. @internal */
export interface Pause {
  readonly delayMs: number;
  readonly reason?: WaitingReason | undefined;
  readonly refusals?: { readonly since: number } | undefined;
}

const WORK_LABELS = ["kind", "owner", "state"];

/** Measures the work of this process: how much of it runs or waits, for what, and since when. @internal */
export class OpenWork {
  readonly #entries = new ChurnSet<WorkEntry>();
  readonly #count: CellFamily;
  readonly #oldest: CellFamily;
  readonly #loops: CellFamily;

  constructor(registry: Registry) {
    const gauge = (name: string, help: string): CellFamily =>
      fastGauge(registry, name, help, WORK_LABELS, () => this.#refresh());
    this.#count = gauge("plexus_work_open", "Work that is running, or by what it waits for");
    this.#oldest = gauge("plexus_work_oldest_seconds", "The longest time in that state");
    const help = "Warnings about a cycle that keeps asking models or appending to journals";
    this.#loops = fastCounter(registry, "plexus_slow_loops_total", help, ["loop"]);
  }

  /** Counts one execution until the returned function is called. */
  running(kind: string, owner: string): () => void {
    return this.#add({ kind, owner, state: "running", since: Date.now() });
  }

  /** Counts one piece of waiting work until its pause is over, or until the returned function is called. */
  waiting(kind: string, owner: string, { delayMs, reason, refusals }: Pause): () => void {
    const since = refusals?.since ?? Date.now();
    const remove = this.#add({ kind, owner, state: reason ?? "retry", since });
    const timer = setTimeout(remove, Math.min(delayMs, MAX_TIMER_MS)).unref();
    return () => {
      clearTimeout(timer);
      remove();
    };
  }

  /** Counts a warning about a cycle that goes on. `loop` is a label, so it must not contain an id. */
  slowLoop(loop: string): void {
    this.#loops.with({ loop }).value++;
  }

  #add(entry: WorkEntry): () => void {
    this.#entries.add(entry);
    return () => void this.#entries.delete(entry);
  }

  #refresh(): void {
    for (const { cell } of [...this.#count.cells, ...this.#oldest.cells]) cell.value = 0;
    const now = Date.now();
    for (const { since, ...labels } of this.#entries) {
      this.#count.with(labels).value++;
      const oldest = this.#oldest.with(labels);
      oldest.value = Math.max(oldest.value, (now - since) / 1_000);
    }
  }
}
