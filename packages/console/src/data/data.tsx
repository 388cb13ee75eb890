import {
  Badge,
  Empty,
  Filters,
  Loaded,
  Page,
  Search,
  Table,
  Tabs,
  Time,
  bytes,
  count,
  href,
  param,
  useData,
} from "../ui/index.ts";

const KINDS = [
  ["journals", "plexus journal ls", Journals],
  ["states", "plexus state", States],
  ["workspaces", "plexus workspace ls <workspace>", Workspaces],
] as const;

const filter = () => ({ q: param("q"), page: param("page") });
const link = (kind: string, name: string) => <a href={href(["data", kind, name])}>{name}</a>;
const none = (kind: string, how: string) => (
  <Empty title={`No ${kind}`}>
    {param("q") ? "None has this in its name. Clear the search." : how}
  </Empty>
);

export function Data() {
  const [, command, List] = KINDS.find(([kind]) => kind === param("tab")) ?? KINDS[0];
  return (
    <Page title="Data" about="What the agents have stored in the mesh." command={command}>
      <Tabs
        label="Kinds of data"
        tabs={{
          journals: "Journals",
          states: "States",
          workspaces: "Workspaces",
        }}
      />
      <Filters>
        <Search name="q" label="Name" />
      </Filters>
      <List />
    </Page>
  );
}

function Journals() {
  return (
    <Loaded of={useData("data/journals", filter())}>
      {(rows) => (
        <Table
          label="Journals"
          rows={rows}
          empty={none(
            "journals",
            "Declare one with journal(), and append to it with mesh.journal().",
          )}
          columns={[
            { title: "Journal", cell: (one) => link("journals", one.journal) },
            { title: "Appends", number: true, cell: (one) => count(one.records) },
            { title: "Keys", number: true, cell: (one) => count(one.keys) },
            { title: "Size", number: true, wide: true, cell: (one) => bytes(one.bytes) },
            { title: "Newest", number: true, cell: (one) => <Time at={one.lastAt} /> },
          ]}
        />
      )}
    </Loaded>
  );
}

function States() {
  return (
    <Loaded of={useData("data/states", filter())}>
      {(rows) => (
        <Table
          label="States"
          rows={rows}
          empty={none(
            "shared states",
            "Declare one with state(), and set a key with mesh.state().",
          )}
          columns={[
            { title: "State", cell: (one) => link("states", one.state) },
            { title: "Storage", cell: (one) => one.storage },
            { title: "Size", number: true, cell: (one) => bytes(one.bytes) },
          ]}
        />
      )}
    </Loaded>
  );
}

function Workspaces() {
  return (
    <Loaded of={useData("data/workspaces", filter())}>
      {(rows) => (
        <Table
          label="Workspaces"
          rows={rows}
          empty={none(
            "workspaces",
            "Commit a file with mesh.workspace(), or see one at work in plexus demo crew.",
          )}
          columns={[
            { title: "Workspace", cell: (one) => link("workspaces", one.name) },
            { title: "Commits", number: true, cell: (one) => count(one.version) },
            {
              title: "Conflicts",
              number: true,
              cell: ({ conflicts }) =>
                conflicts ? <Badge tone="warn">{conflicts} to decide</Badge> : count(conflicts),
            },
          ]}
        />
      )}
    </Loaded>
  );
}
