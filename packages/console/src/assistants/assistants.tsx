import {
  Badge,
  Empty,
  Loaded,
  Page,
  Table,
  Time,
  count,
  go,
  href,
  param,
  session,
  shellWord,
  useData,
} from "../ui/index.ts";
import { chatLink, newId } from "./address.ts";

export function NewChat({ name }: { name: string }) {
  return (
    <button disabled={!session.value?.canWrite} onClick={() => go(chatLink({ name, id: newId() }))}>
      New chat
    </button>
  );
}

export function Assistants() {
  return (
    <Page title="Assistants" command="plexus chat">
      <Loaded of={useData("assistants/list", { page: param("page") })}>
        {(rows) => (
          <Table
            label="Assistants"
            rows={rows}
            rowKey={({ name }) => name}
            empty={
              <Empty title="No assistant is running">
                An assistant is listed here while a process serves it with serve() of
                plexus/assistant.
              </Empty>
            }
            columns={[
              {
                title: "Assistant",
                cell: ({ name }) => <a href={href(["assistants", name])}>{name}</a>,
              },
              { title: "State", cell: ({ state }) => <Badge>{state}</Badge> },
              {
                title: "Instances",
                number: true,
                cell: ({ agent, instances }) => (
                  <a href={href(["agents", agent], { tab: "instances" })}>{count(instances)}</a>
                ),
              },
              { title: "Chat", cell: ({ name }) => <NewChat name={name} /> },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}

export function Assistant({ name }: { name: string }) {
  return (
    <Page
      title={name}
      about="The recent conversations of all users and tenants."
      back={["Assistants", href(["assistants"])]}
      command={`plexus chat ${shellWord(name)}`}
      actions={<NewChat name={name} />}
    >
      <Loaded of={useData("assistants/conversations", { name, page: param("page") }, 5_000)}>
        {(rows) => (
          <Table
            label="Conversations"
            rows={rows}
            empty={<Empty title="No conversations yet">Begin one with New chat.</Empty>}
            columns={[
              {
                title: "Conversation",
                cell: ({ address }) => <a href={chatLink({ name, ...address })}>{address.id}</a>,
              },
              { title: "User", cell: ({ address }) => address.user ?? "–" },
              { title: "Tenant", cell: ({ address }) => address.tenant ?? "–" },
              { title: "State", cell: ({ state }) => <Badge>{state}</Badge> },
              { title: "Last activity", cell: ({ at }) => <Time at={at} /> },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}
