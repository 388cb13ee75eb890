import { AgentMap } from "../agents/traffic.tsx";
import { TopicEvents } from "../data/records.tsx";
import {
  Empty,
  Facts,
  Failure,
  Filters,
  Loaded,
  Page,
  Search,
  Stats,
  Table,
  Time,
  bytes,
  count,
  duration,
  href,
  param,
  shellWord,
  useData,
  type Output,
} from "../ui/index.ts";
import { PauseButton } from "./actions.tsx";
import { EVERY_MS, FIGURES, State } from "./subscription.tsx";

export function Topics() {
  const q = param("q");
  return (
    <Page
      title="Topics"
      about="Durable topics, and how far their subscriptions have come."
      command="plexus topic ls"
    >
      <Filters>
        <Search name="q" label="Name of the topic" />
      </Filters>
      <Loaded of={useData("topics/list", { q, page: param("page") }, EVERY_MS)}>
        {(page) => (
          <>
            <Table
              label="Topics"
              rows={page}
              empty={
                <Empty title="No durable topics">
                  {q
                    ? "None has this in its name. Clear the search."
                    : "Declare a topic with durable: true, and publish to it."}
                </Empty>
              }
              columns={[
                {
                  title: "Topic",
                  cell: ({ topic }) => <a href={href(["topics", topic])}>{topic}</a>,
                },
                {
                  title: "Subscriptions",
                  number: true,
                  cell: (one) => count(one.subscriptions?.length),
                },
                { title: "Events", number: true, cell: (one) => count(one.events) },
                { title: "Size", number: true, cell: (one) => bytes(one.bytes) },
                { title: "Kept for", number: true, wide: true, cell: keptFor },
                { title: "Newest", number: true, cell: (one) => <Time at={one.lastAt} /> },
              ]}
            />
            {page.total > 0 && <Subscriptions of={page.rows} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

const keptFor = ({ keepMs }: { keepMs: number }) => (keepMs ? duration(keepMs) : "no limit");

export function Topic({ topic }: { topic: string }) {
  const map = useData("topics/map", { topic }, EVERY_MS);
  return (
    <Page
      title={topic}
      back={["Topics", "#/topics"]}
      command={`plexus topic lag ${shellWord(topic)}`}
    >
      <Loaded of={useData("topics/show", { topic }, EVERY_MS)}>
        {(info) => (
          <>
            <Stats
              of={{
                Events: count(info.events),
                Size: bytes(info.bytes),
                Partitions: info.partitions,
                "Kept for": keptFor(info),
              }}
            />
            {info.subject && (
              <Facts of={{ "JSON on the subject": info.subject, "Existing stream": info.stream }} />
            )}
            <Subscriptions of={[info]} />
            <Loaded of={map}>
              {(found) =>
                found.map.edges.length > 0 && (
                  <AgentMap {...found} title="Who publishes and who listens" />
                )
              }
            </Loaded>
            <h2>Events</h2>
            <TopicEvents name={topic} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Subscriptions({ of: topics }: { of: readonly Output<"topics/show">[] }) {
  const failed = topics.filter(({ problem }) => problem);
  return (
    <>
      <h2>Subscriptions</h2>
      {failed.map(({ topic, problem }) => (
        <Failure key={topic} error={{ message: `Not shown for ${topic}: ${problem}` }} />
      ))}
      <Table<Output<"topics/subscription">>
        label="Subscriptions"
        rows={topics.flatMap(({ subscriptions = [] }) => subscriptions)}
        rowKey={({ topic, subscription }) => `${topic} ${subscription}`}
        empty={
          failed.length === 0 && (
            <Empty title="No subscriptions">
              Host an agent whose capability listens to the topic, or subscribe with a name.
            </Empty>
          )
        }
        columns={[
          {
            title: "Subscription",
            cell: ({ topic, subscription, agent }) => (
              <>
                <a href={href(["topics", topic, subscription])}>{subscription}</a>
                <p class="muted">
                  {agent ? "listens" : "subscribes"} to {topic}
                </p>
              </>
            ),
          },
          { title: "State", cell: (one) => <State of={one} /> },
          ...Object.entries(FIGURES).map(([title, cell]) => ({ title, cell, number: true })),
          { title: "Action", cell: (one) => <PauseButton of={one} /> },
        ]}
      />
    </>
  );
}
