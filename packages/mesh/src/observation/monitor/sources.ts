import { singleFlight } from "../../base/single-flight.ts";
import type { QuestionReader as Reader } from "../../durable/questions/reader.ts";
import type { Mesh } from "../../mesh.ts";
import { holdersOf } from "./holders.ts";
import { BrokerStore } from "../../transport/diagnosis/broker-store.ts";
import { storeUse } from "../../transport/diagnosis/store-use.ts";
import { belongsTo } from "../../transport/streams/mesh-streams.ts";
import { shortages } from "../../transport/streams/replicas.ts";
import { LIST_MS } from "../../transport/streams/stream-list.ts";
import { Streams } from "../../transport/streams/streams.ts";
import { sessionOf } from "../../session-of.ts";
import { HostCounts } from "./hosts.ts";

type Labels = Readonly<Record<string, string>>;

/** One query to the broker, and the gauges that its result sets. */
export interface Source {
  readonly labels: readonly string[];
  readonly gauges: readonly (readonly [name: string, help: string])[];
  /** For each set of labels, the values in the order of the gauges. */
  read(mesh: Mesh): Promise<(readonly [Labels, ...number[]])[]>;
}

const MAX_QUESTIONS = 10_000;
const STATES = ["active", "waiting", "paused", "done", "unattended", "failing", "late"];

/** Creates the broker queries from which one monitor sets its gauges, by name. */
export function sourcesOf(mesh: Mesh): Readonly<Record<string, Source>> {
  const hostCounts = new HostCounts(mesh);
  let reader: Reader | undefined;
  /** Lists the open questions. Two gauge queries need this list, and concurrent calls share one read. */
  const openQuestions = singleFlight(
    async () => (await mesh.questions.list({ limit: MAX_QUESTIONS, brief: true })).questions,
  );
  return {
    ...STATELESS,
    stores: storeSource(new BrokerStore(mesh.log)),
    subscriptions: subscriptionSource(),
    agents: {
      labels: ["agent"],
      gauges: [
        ["plexus_agent_hosts", "Live instances of an agent that has had one within a day"],
        ["plexus_agent_halted", "1 while the whole agent is halted"],
      ],
      read: async () =>
        (await hostCounts.read()).map(({ agent, hosts, halted }) => [
          { agent },
          hosts,
          Number(halted),
        ]),
    },
    questions: {
      labels: [],
      gauges: [
        ["plexus_questions_waiting", "Questions that wait for a person"],
        ["plexus_question_oldest_age_seconds", "For how long the oldest of them has waited"],
      ],
      async read() {
        const ages = (await openQuestions()).map(({ askedAt }) => (Date.now() - askedAt) / 1_000);
        return [[{}, ages.length, Math.max(0, ...ages)]];
      },
    },
    approvals: {
      labels: ["assistant"],
      gauges: [
        [
          "plexus_assistant_approvals_waiting",
          "Approvals that an assistant's conversations wait for",
        ],
      ],
      async read() {
        const waiting = Map.groupBy(await openQuestions(), ({ assistant }) => assistant);
        // Import the question reader lazily, like the inbox itself, so that only processes that use it load it.
        const { QuestionReader } = await import("../../durable/questions/reader.ts");
        const names = await (reader ??= new QuestionReader(sessionOf(mesh), mesh)).assistants();
        return names.map((assistant) => [{ assistant }, waiting.get(assistant)?.length ?? 0]);
      },
    },
  };
}

/** Also logs the events that expire, because a subscription may have no process that could. */
function subscriptionSource(): Source {
  const logged = new Map<string, number>();
  return {
    labels: ["topic", "subscription", "agent"],
    gauges: [
      ["plexus_subscription_lag", "Stored events that a subscription has not handled"],
      ["plexus_subscription_runnable", "Those of them that are running or could run now"],
      ["plexus_subscription_oldest_age_seconds", "The age of the oldest of them"],
      [
        "plexus_subscription_keep_seconds",
        "The age at which the topic deletes unhandled events; 0 without a limit",
      ],
      ["plexus_subscription_expired", "Events that the topic deleted before they were handled"],
      ["plexus_subscription_paused", "1 while a subscription is paused"],
      ["plexus_subscription_unhosted", "1 while no process hosts a listener"],
      [
        "plexus_subscription_stalled_age_seconds",
        "The age of a listener's oldest event whose key neither sleeps nor waits for a person",
      ],
      ["plexus_subscription_holds_events", "1 while it keeps its topic from deleting events"],
    ],
    async read(mesh) {
      const { topics, log } = mesh;
      const hosted = new Set(
        mesh
          .agents()
          .flatMap(({ agent, listens = {} }) =>
            Object.entries(listens).map(([name, { topic }]) => `${topic} ${agent}.${name}`),
          ),
      );
      const listed = await sessionOf(mesh).topics.list({ skipSilent: true });
      const rows = listed.map(async (info) => {
        const { topic, deleteUnhandledAfterMs = 0 } = info;
        const lags = await topics.lag(topic);
        const holders = holdersOf(info, lags);
        return lags
          .filter((lag) => !lag.replacedBy)
          .map((lag) => {
            const {
              subscription,
              agent,
              pending,
              ackPending,
              runnable,
              oldestMs,
              expired,
              paused,
            } = lag;
            const labels = { topic, subscription, ...(agent && { agent }) };
            const key = `${topic} ${subscription}`;
            if (expired > (logged.get(key) ?? 0))
              log.warn(
                { ...labels, expired },
                `topic ${topic} has so far deleted ${expired} events that ${subscription} had not handled`,
              );
            logged.set(key, expired);
            return [
              labels,
              pending + ackPending,
              paused ? 0 : runnable,
              oldestMs / 1_000,
              deleteUnhandledAfterMs / 1_000,
              expired,
              Number(paused),
              Number(agent !== undefined && !hosted.has(key)),
              (lag.stalledMs ?? 0) / 1_000,
              Number(holders.some((holder) => holder.lag === lag)),
            ] as const;
          });
      });
      return (await Promise.all(rows)).flat();
    },
  };
}

function storeSource(broker: BrokerStore): Source {
  return {
    labels: ["store"],
    gauges: [
      ["plexus_store_bytes", "What a stream, the account or the fullest broker has stored"],
      ["plexus_store_used_ratio", "The share of its room that this is; 0 without a limit"],
      ["plexus_store_subjects", "Subjects of a stream"],
    ],
    async read(mesh) {
      const { link } = sessionOf(mesh).requireOpen();
      const all = await new Streams(link, LIST_MS).list(">", { skipSilent: true });
      const use = await storeUse(
        link,
        all.filter((info) => belongsTo(mesh.mesh, info)),
      );
      use.push(...(await broker.use(all)));
      return use.map(({ store, bytes, share, subjects }) => [{ store }, bytes, share, subjects]);
    },
  };
}

const STATELESS: Readonly<Record<string, Source>> = {
  queues: {
    labels: ["agent"],
    gauges: [
      ["plexus_task_backlog", "Tasks that are due and have not ended"],
      ["plexus_task_oldest_age_seconds", "For how long the oldest of them has been due"],
      ["plexus_tasks_delayed", "Tasks that wait for their time, their next attempt or a person"],
      ["plexus_task_hosts", "Live instances of an agent that has a queue"],
      ["plexus_task_queue_paused", "1 while all or some of the queue is paused or halted"],
      [
        "plexus_task_runnable",
        "The backlog without the tasks that are paused or halted, sleep or wait for a person",
      ],
    ],
    read: async (mesh) =>
      (await mesh.queues.list()).map(
        ({ agent, backlog, oldestMs, delayed, instances, pauses, paused = 0, resting = 0 }) => {
          const held =
            pauses.length > 0 || mesh.halts().some((halt) => (halt.agent ?? agent) === agent);
          return [
            { agent },
            backlog,
            oldestMs / 1_000,
            delayed,
            instances,
            Number(held),
            // Without any host, the resting tasks would be runnable again, so together they keep one.
            Math.max(backlog - paused - resting, Math.min(1, resting)),
          ];
        },
      ),
  },
  streams: {
    labels: ["stream"],
    gauges: [
      ["plexus_stream_copies", "Brokers that have a current copy of a stream"],
      ["plexus_stream_copies_wanted", "Brokers that should have one"],
    ],
    async read(mesh) {
      const { link } = sessionOf(mesh).requireOpen();
      const { found: all, silent } = await new Streams(link, LIST_MS).survey(">");
      const found = all.filter((info) => belongsTo(mesh.mesh, info));
      const copies = new Map<string, [current: number, wanted: number]>();
      for (const { name, num_replicas } of found.map(({ config }) => config))
        copies.set(name, [num_replicas, num_replicas]);
      if (link.clustered)
        for (const { stream, current, wanted } of shortages({ found, silent }))
          copies.set(stream, [current, wanted]);
      return Array.from(copies, ([stream, counts]) => [{ stream }, ...counts]);
    },
  },
  schedules: {
    labels: ["state"],
    gauges: [
      ["plexus_schedules", "Schedules by how they stand"],
      ["plexus_schedule_late_seconds", "For how long the latest of them has been due"],
    ],
    async read({ schedules }) {
      const all = await schedules.list();
      return STATES.map((state) => {
        const some = all.filter((one) => one.state === state);
        return [
          { state },
          some.length,
          some.reduce((most, { lateMs }) => Math.max(most, lateMs / 1_000), 0),
        ];
      });
    },
  },
};
