import { Action, Empty, Loaded, Page, Table, call, useData } from "../ui/index.ts";

export function Attention() {
  const halts = useData("attention/halts", {});
  return (
    <Page title="Needs attention" command="plexus agents">
      <Loaded of={halts}>
        {(page) => (
          <Table
            label="Halts"
            rows={page}
            rowKey={(halt) => halt.target}
            empty={<Empty title="Nothing is halted">Stop an agent with plexus halt.</Empty>}
            columns={[
              { title: "Halted", cell: (halt) => halt.target },
              {
                title: "Action",
                cell: ({ target }) => (
                  <Action
                    confirm={`Resume ${target}?`}
                    run={() => call("attention/resume", { target })}
                  >
                    Resume
                  </Action>
                ),
              },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}
