import { useState } from "preact/hooks";
import {
  Badge,
  Empty,
  Filters,
  Json,
  Loaded,
  Page,
  Pager,
  Search,
  Table,
  Time,
  href,
  param,
  shellWord,
  useData,
  withParams,
} from "../ui/index.ts";

const EVERY_MS = 5_000;
const LINE = 80;
const wanted = (name: string) => ({ name, key: param("key"), page: param("page") });

/** Shows a value as one line of JSON. A long value can be expanded. */
function Value({ value }: { value: unknown }) {
  const [open, setOpen] = useState(false);
  const line = JSON.stringify(value) ?? "–";
  if (line.length <= LINE) return <code class="data-value">{line}</code>;
  return (
    <details class="data-value" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <code>{line.slice(0, LINE - 25)}…</code>
      </summary>
      {open && <Json value={value} />}
    </details>
  );
}

export function TopicEvents({ name }: { name: string }) {
  const key = param("key");
  return (
    <>
      <Filters>
        <Search name="key" label="Key or id" placeholder="A whole key, such as a customer" />
      </Filters>
      <Loaded of={useData("data/topic", wanted(name), key ? 0 : EVERY_MS)}>
        {({ events, incomplete }) => (
          <>
            {incomplete.length > 0 && <p class="notice warn">{incomplete.join(" ")}</p>}
            <Table
              label="Events"
              rows={events.rows}
              rowKey={(one) => one.sequence}
              empty={
                <Empty title="No events">
                  {key
                    ? "No stored event has this key or id."
                    : "Publish one, and it appears here."}
                </Empty>
              }
              columns={[
                { title: "Sequence", cell: (one) => one.sequence },
                { title: "Subject", cell: (one) => one.subject },
                { title: "Value", cell: (one) => <Value value={one.value} /> },
                {
                  title: "Tasks",
                  cell: (one) => <a href={href(["why", `${name}#${one.sequence}`])}>Follow</a>,
                },
                { title: "Stored", number: true, cell: (one) => <Time at={one.at} /> },
              ]}
            />
            <Pager of={events} />
          </>
        )}
      </Loaded>
    </>
  );
}

export function Journal({ name }: { name: string }) {
  return (
    <Page
      title={name}
      back={["Journals", href(["data"], { tab: "journals" })]}
      command={`plexus journal export ${shellWord(name)}`}
    >
      <Filters>
        <Search name="key" label="Key" placeholder="A whole key: its last 1,000 appends" />
      </Filters>
      <Loaded of={useData("data/journal", wanted(name), EVERY_MS)}>
        {({ events }) => (
          <>
            <Table
              label="Events"
              rows={events.rows}
              rowKey={(one) => one.id}
              empty={<Empty title="No events here">Try another key or page.</Empty>}
              columns={[
                { title: "Sequence", cell: (one) => one.sequence },
                { title: "Key", cell: ({ key }) => <a href={withParams({ key })}>{key}</a> },
                { title: "Event", cell: (one) => one.type },
                { title: "Data", cell: (one) => <Value value={one.value} /> },
                { title: "Stored", number: true, cell: (one) => <Time at={one.at} /> },
              ]}
            />
            <Pager of={events} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

export function State({ name }: { name: string }) {
  return (
    <Page
      title={name}
      back={["States", href(["data"], { tab: "states" })]}
      command={`plexus state ${shellWord(name)}`}
    >
      <Filters>
        <Search name="key" label="Key" />
      </Filters>
      <Loaded of={useData("data/state", wanted(name), EVERY_MS)}>
        {(rows) => (
          <Table
            label="Values"
            rows={rows}
            rowKey={(one) => one.key}
            empty={
              <Empty title="No such keys">Clear the search, or set a key with mesh.state().</Empty>
            }
            columns={[
              { title: "Key", cell: (one) => <strong>{one.key}</strong> },
              {
                title: "Value",
                cell: ({ absent, value }) =>
                  absent ? <Badge>{absent}</Badge> : <Value value={value} />,
              },
              { title: "Revision", number: true, wide: true, cell: (one) => one.revision },
              { title: "Written", number: true, cell: (one) => <Time at={one.at} /> },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}
