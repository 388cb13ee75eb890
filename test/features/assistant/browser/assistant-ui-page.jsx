import {
  ActionBarPrimitive as Action,
  AssistantRuntimeProvider,
  BranchPickerPrimitive as Branch,
  ComposerPrimitive as Composer,
  MessagePrimitive as Message,
  ThreadPrimitive as Thread,
  useAssistantTool,
  useAuiState,
} from "@assistant-ui/react";
import { AssistantChatTransport, useChatRuntime } from "@assistant-ui/react-ai-sdk";
import { lastAssistantMessageIsCompleteWithToolCalls as sendAutomaticallyWhen } from "ai";
import { createRoot } from "react-dom/client";

const locate = {
  toolName: "locate",
  type: "frontend",
  parameters: { type: "object", properties: {} },
  execute: async () => "Oslo",
  render: ({ result }) => <p>{result}</p>,
};

/** assistant-ui's usual setup. With `tellsSeen`, it has the one field that the guide adds. */
export function usePlainRuntime(messages, tellsSeen) {
  const body = () => ({
    seenMessageIds: runtime.thread.export().messages.map(({ message }) => message.id),
  });
  const transport = new AssistantChatTransport(tellsSeen ? { body } : {});
  const runtime = useChatRuntime({ messages, transport, sendAutomaticallyWhen });
  return runtime;
}

function Shown() {
  return (
    <Message.Root className={useAuiState(({ message }) => message.role)}>
      <Message.Parts />
      <Message.Error>
        <b role="alert">Failed</b>
      </Message.Error>
      <Action.Edit>Edit</Action.Edit>
      <Action.Reload>Again</Action.Reload>
      <Branch.Previous>Previous</Branch.Previous>
      <Branch.Next>Next</Branch.Next>
    </Message.Root>
  );
}

function Input({ name = "Change" }) {
  return (
    <Composer.Root>
      <Composer.Input aria-label={name} />
    </Composer.Root>
  );
}

function Chat() {
  useAssistantTool(locate);
  return (
    <main aria-busy={useAuiState(({ thread }) => thread.isRunning)}>
      <Thread.Messages components={{ Message: Shown, EditComposer: Input }} />
      <Input name="Message" />
      <Composer.Cancel>Stop</Composer.Cancel>
    </main>
  );
}

export function show(useRuntime) {
  const Page = () => (
    <AssistantRuntimeProvider runtime={useRuntime()}>
      <Chat />
    </AssistantRuntimeProvider>
  );
  createRoot(document.querySelector("#root")).render(<Page />);
}
