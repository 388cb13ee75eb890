import { chatLink } from "../assistants/address.ts";
import {
  Badge,
  Card,
  Empty,
  Facts,
  Filters,
  Json,
  Loaded,
  Page,
  Search,
  Select,
  Stats,
  Table,
  Time,
  count,
  duration,
  href,
  param,
  shellWord,
  usd,
  useData,
} from "../ui/index.ts";

const OPT_IN = "PLEXUS_LLM_CALLS=content";
const outcomeOf = ({ outcome }: { outcome: string }) => (
  <Badge tone={outcome === "ok" ? "good" : "bad"}>{outcome}</Badge>
);

export function Calls() {
  const calls = useData("models/calls", {
    q: param("q"),
    agent: param("agent"),
    model: param("model"),
    outcome: param("outcome"),
    page: param("page"),
  });
  const names = calls.data?.names;
  return (
    <>
      <Filters>
        <Search name="q" label="Search" placeholder="Id of a call, task, thread or trace" />
        <Select name="agent" label="Agent" options={names?.agent ?? []} />
        <Select name="model" label="Model" options={names?.model ?? []} />
        <Select name="outcome" label="Outcome" options={names?.outcome ?? []} />
      </Filters>
      <Loaded of={calls}>
        {(page) => (
          <>
            {page.total > 0 && (
              <Stats
                of={{
                  "Logged calls": count(page.total),
                  Failed: count(page.failed),
                  "From the cache": count(page.cached),
                  Tokens: count(page.tokens),
                  Cost: usd(page.costUsd, page.unpriced),
                }}
              />
            )}

            <Table
              label="Calls"
              rows={page}
              rowKey={({ id }) => id}
              empty={
                page.names.agent.length > 0 ? (
                  <Empty title="No call matches">Clear a filter.</Empty>
                ) : (
                  <Empty title="No calls are logged" command={OPT_IN}>
                    Agents that are started with this variable log each call with its prompt and
                    answer. Usage counts without it.
                  </Empty>
                )
              }
              columns={[
                {
                  title: "Call",
                  cell: ({ id }) => (
                    <a class="mono" href={href(["models", id])}>
                      {id.slice(0, 8)}
                    </a>
                  ),
                },
                { title: "When", cell: ({ at }) => <Time at={at} /> },
                { title: "Agent", cell: ({ agent }) => agent },
                { title: "Model", cell: ({ model }) => model ?? "–" },
                { title: "Outcome", cell: outcomeOf },
                { title: "Cache", wide: true, cell: ({ cache }) => cache ?? "–" },
                { title: "Time", number: true, wide: true, cell: ({ ms }) => duration(ms) },
                {
                  title: "Tokens in / out",
                  number: true,
                  wide: true,
                  cell: ({ usage }) => `${count(usage.inputTokens)} / ${count(usage.outputTokens)}`,
                },
                {
                  title: "Cost",
                  number: true,
                  cell: ({ costUsd, unpriced }) => usd(costUsd, unpriced),
                },
              ]}
            />
          </>
        )}
      </Loaded>
    </>
  );
}

export function ModelCall({ id }: { id: string }) {
  return (
    <Page
      title="Model call"
      back={["Models", href(["models"])]}
      command={`plexus llm calls ${shellWord(id)}`}
    >
      <Loaded of={useData("models/call", { id }, 60_000)}>
        {({ usage, prompt, graph, thread, trace, chat, ...one }) => (
          <>
            <Card>
              <Facts
                of={{
                  Outcome: outcomeOf(one),
                  When: <Time at={one.at} />,
                  Agent: one.agent,
                  Model: one.model,
                  Time: duration(one.ms),
                  Attempts: one.attempts,
                  "Tokens in": `${count(usage.inputTokens)} (${count(usage.cachedTokens)} cached)`,
                  "Tokens out": count(usage.outputTokens),
                  Cost: usd(one.costUsd, one.unpriced),
                  [(usage.cacheSavedUsd ?? 0) < 0
                    ? "Extra for cache writes"
                    : "Saved by the prompt cache"]:
                    usage.cacheSavedUsd && usd(Math.abs(usage.cacheSavedUsd)),
                  Cache: one.cache,
                  Conversation: chat && <a href={chatLink(chat)}>{chat.id}</a>,
                  Run: graph && !chat && <a href={href(["runs", graph, thread!])}>{graph}</a>,
                  Trace: trace && <a href={href(["traces", trace])}>{trace.slice(-8)}</a>,
                }}
              />
            </Card>
            {prompt ? (
              <div class="columns">
                <Card title="Prompt">
                  {prompt.map((turn, at) => (
                    <div key={at}>
                      <p class="muted">{turn.role}</p>
                      <Json
                        label={turn.role}
                        value={
                          turn.role === "tool"
                            ? turn.results
                            : "toolCalls" in turn
                              ? turn
                              : turn.text
                        }
                      />
                    </div>
                  ))}
                </Card>
                <Card title={one.error ? "Error" : "Answer"}>
                  {[one.error, one.answer, one.toolCalls].map(
                    (part) => part && <Json label="Answer" value={part} />,
                  )}
                </Card>
              </div>
            ) : (
              <Empty title="Prompt and answer are not kept" command={OPT_IN}>
                Start the agent with this variable. A process that uses a forgettable contract keeps
                them only under plexus dev.
              </Empty>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}
