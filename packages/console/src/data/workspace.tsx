import {
  Card,
  Empty,
  Filters,
  Json,
  Loaded,
  Page,
  Pager,
  Search,
  Table,
  Tabs,
  Time,
  bytes,
  href,
  param,
  shellWord,
  useData,
} from "../ui/index.ts";

const TINTS: Record<string, string> = { "+": "good", "-": "bad", "@": "info" };

export const within = (name: string, ...path: string[]) =>
  href(["data", "workspaces", name, ...path]);

export function Workspace({ name }: { name: string }) {
  const files = param("tab") === "files";
  const conflicts = useData("data/conflicts", { name }).data ?? [];
  return (
    <Page
      title={name}
      back={["Workspaces", href(["data"], { tab: "workspaces" })]}
      command={`plexus workspace ${files ? "ls" : "log"} ${shellWord(name)}`}
    >
      {conflicts.map(({ id, by, message, paths }) => (
        <div key={id} class="notice warn row spread">
          <span class="clip">
            <strong>Conflict:</strong> “{message}” by {by}, in {paths.join(", ")}
          </span>
          <a class="button" href={within(name, "conflicts", id)}>
            Decide
          </a>
        </div>
      ))}
      <Tabs label="Views" tabs={{ history: "History", files: "Files" }} />
      {files ? <Files name={name} /> : <History name={name} />}
    </Page>
  );
}

function Files({ name }: { name: string }) {
  return (
    <>
      <Filters>
        <Search name="path" label="Path begins with" />
      </Filters>
      <Loaded of={useData("data/files", { name, path: param("path"), page: param("page") })}>
        {(rows) => (
          <Table
            label="Files"
            rows={rows}
            empty={<Empty title="No such files">Clear the search, or commit a file.</Empty>}
            columns={[
              {
                title: "Path",
                cell: ({ path }) => <a href={within(name, "files", path)}>{path}</a>,
              },
              { title: "Size", number: true, cell: (one) => bytes(one.size) },
              { title: "Version", number: true, cell: (one) => one.version },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}

function History({ name, path }: { name: string; path?: string }) {
  return (
    <Loaded of={useData("data/history", { name, path, page: param("page") })}>
      {(rows) => (
        <Table
          label="History"
          rows={rows}
          rowKey={(one) => one.version}
          empty={<Empty title="No commits">Commit a file, and it appears here.</Empty>}
          columns={[
            { title: "Version", cell: (one) => one.version },
            {
              title: "Commit",
              cell: ({ version, message }) => (
                <a class="clip" href={`${within(name, "diff")}?from=${version - 1}&to=${version}`}>
                  {message || "No message"}
                </a>
              ),
            },
            { title: "By", cell: (one) => one.by },
            { title: "Files", number: true, wide: true, cell: (one) => one.files },
            { title: "When", number: true, cell: (one) => <Time at={one.storedAt} /> },
          ]}
        />
      )}
    </Loaded>
  );
}

export function Content({ text, label }: { text: string | null | undefined; label: string }) {
  if (typeof text === "string") return <Json value={text} label={label} />;
  return (
    <p class="notice muted">{text === null ? "Too large to show, or no text." : "No file."}</p>
  );
}

export function WorkspaceFile({ name, path }: { name: string; path: string }) {
  return (
    <Page
      title={path}
      back={[name, within(name)]}
      command={`plexus workspace blame ${shellWord(name)} ${shellWord(path)}`}
    >
      <Card>
        <Loaded of={useData("data/file", { name, path })}>
          {({ text }) => <Content text={text} label={path} />}
        </Loaded>
      </Card>
      <History name={name} path={path} />
    </Page>
  );
}

export function WorkspaceDiff({ name }: { name: string }) {
  const [from = "0", to = from] = [param("from"), param("to")];
  return (
    <Page
      title="Changes"
      back={[name, within(name)]}
      command={`plexus workspace diff ${[name, from, to].map(shellWord).join(" ")}`}
    >
      <Filters>
        <Search name="from" label="From version" />
        <Search name="to" label="To version" />
      </Filters>
      <Loaded of={useData("data/diff", { name, from, to, page: param("page") }, 0)}>
        {(files) => (
          <>
            {files.total === 0 && <Empty title="No differences">Choose two other versions.</Empty>}
            {files.rows.map(({ path, diff, cut }) => (
              <Card key={path} title={<a href={within(name, "files", path)}>{path}</a>}>
                <pre class="json data-diff" role="group" aria-label={path} tabIndex={0}>
                  {diff
                    .slice(diff.indexOf("\n@@") + 1)
                    .trimEnd()
                    .split("\n")
                    .map((line, at) => (
                      <span key={at} class={TINTS[line.charAt(0)]}>
                        {line}
                      </span>
                    ))}
                </pre>
                {cut && <p class="muted">The command shows the rest.</p>}
              </Card>
            ))}
            <Pager of={files} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
