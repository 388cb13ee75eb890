import { setParams } from "../frame/router.ts";
import {
  Badge,
  Empty,
  Filters,
  Loaded,
  Page,
  Search,
  Select,
  Table,
  Time,
  go,
  href,
  param,
  shellWord,
  useData,
  withParams,
  type Input,
  type Output,
} from "../ui/index.ts";
import { chatLink } from "./address.ts";
import { NewChat } from "./assistants.tsx";
import { AssistantTabs, Versions } from "./versions.tsx";

type Row = Output<"assistants/conversations">["rows"][number];

const OUTCOMES = ["completed", "failed", "stopped", "replaced", "blocked", "waiting", "running"];
const FILTERS = ["search", "tenant", "outcome", "feedback", "from", "to"];

/** Reads a date from the URL parameter `name`, and returns local midnight of that day plus `daysLater`, in ms since the epoch. */
function midnight(name: string, daysLater = 0): number | undefined {
  const day = new Date(`${param(name)}T00:00`);
  return day.setDate(day.getDate() + daysLater) || undefined;
}

export function Assistant({ name }: { name: string }) {
  return param("tab") === "versions" ? <Versions name={name} /> : <AllConversations name={name} />;
}

/** All conversations of an assistant. The URL's `page` holds the cursor, so a change of a filter clears it. */
function AllConversations({ name }: { name: string }) {
  const [cursor, search, tenant, outcome, feedback] = ["page", ...FILTERS].map(param);
  const [since, until] = [midnight("from"), midnight("to", 1)];
  const input = { name, cursor, search, tenant, outcome, feedback, since, until };
  const list = useData(
    "assistants/conversations",
    input as Input<"assistants/conversations">,
    cursor || search ? 0 : 10_000, // only the first page gets new conversations, and a search reads them all
  );
  const times = [since, until].map((at) => at && new Date(at).toISOString());
  const flags = Object.entries({
    search,
    tenant,
    outcome,
    feedback,
    since: times[0],
    until: times[1],
  }).map(([flag, value]) => (value ? ` --${flag} ${shellWord(value)}` : ""));
  return (
    <Page
      title={name}
      about="The conversations of all users and tenants, the most recently used first."
      back={["Assistants", href(["assistants"])]}
      command={`plexus conversations ${shellWord(name)}${flags.join("")}`}
      actions={<NewChat name={name} />}
    >
      <AssistantTabs />
      <Filters>
        <Search name="search" label="Search" placeholder="User, title or id" />
        <Search name="tenant" label="Tenant" placeholder="Its exact name" />
        <Select name="outcome" label="Outcome" options={OUTCOMES} />
        <Select name="feedback" label="Feedback" options={["up", "down", "any", "none"]} />
        <Day name="from" label="From" />
        <Day name="to" label="To" />
      </Filters>
      <Loaded of={list}>
        {({ rows, next }) => (
          <>
            <Conversations name={name} rows={rows} />
            {(cursor ?? next) && (
              <div class="row end">
                <button disabled={!cursor} onClick={() => go(withParams({}))}>
                  Newest
                </button>
                <button disabled={!next} onClick={() => go(withParams({ page: next }))}>
                  Older
                </button>
              </div>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Day({ name, label }: { name: string; label: string }) {
  return (
    <label class="field">
      {label}
      <input
        type="date"
        value={param(name) ?? ""}
        onChange={(event) => setParams({ [name]: event.currentTarget.value })}
      />
    </label>
  );
}

function Conversations({ name, rows }: { name: string; rows: readonly Row[] }) {
  return (
    <Table
      label="Conversations"
      rows={rows}
      empty={
        FILTERS.some(param) ? (
          <Empty title="No conversation matches">Change or clear a filter.</Empty>
        ) : (
          <Empty title="No conversations yet">Begin one with New chat.</Empty>
        )
      }
      columns={[
        {
          title: "Conversation",
          cell: ({ address, title }) => (
            <a class="assistants-title" href={chatLink({ name, ...address })}>
              <bdi>{title || "Untitled"}</bdi> <small class="muted">{address.id}</small>
            </a>
          ),
        },
        { title: "User", cell: ({ address }) => address.user ?? "–" },
        { title: "Tenant", cell: ({ address }) => address.tenant ?? "–" },
        { title: "State", cell: ({ state }) => <Badge>{state}</Badge> },
        { title: "Turns", cell: ({ outcomes }) => <Counts of={outcomes} /> },
        { title: "Feedback", cell: ({ feedback }) => <Counts of={feedback} /> },
        { title: "Last activity", cell: ({ at }) => <Time at={at} /> },
      ]}
    />
  );
}

const TONES: Readonly<Record<string, "good" | "warn" | "bad">> = {
  up: "good",
  down: "bad",
  failed: "bad",
  blocked: "warn",
};

function Counts({ of }: { of: Readonly<Record<string, number | undefined>> }) {
  const counts = Object.entries(of).filter(([, count]) => count);
  if (counts.length === 0) return <>–</>;
  return (
    <div class="row">
      {counts.map(([what, count]) => (
        <Badge key={what} tone={TONES[what]}>{`${count} ${what}`}</Badge>
      ))}
    </div>
  );
}
