/** The fixtures of the conformance runner that a mesh has no words for. They come through the option `mcp.extend`. */
import {
  ResourceTemplate,
  acceptedContent,
  completable,
  inputRequired,
  type InputRequests,
  type McpServer,
  type ServerContext,
} from "@modelcontextprotocol/server";
import type { McpContext } from "@plexus/gateway";
import { z } from "zod";
import { embedded, image, text } from "./agents.ts";

const about = { description: "A fixture" };
const form = (field: string) =>
  inputRequired.elicit({
    message: `Your ${field}?`,
    requestedSchema: {
      type: "object",
      properties: { [field]: { type: "string" } },
      required: [field],
    },
  });
const sample = inputRequired.createMessage({
  messages: [{ role: "user", content: text("What is the capital of France?") }],
  maxTokens: 100,
});
const roots = inputRequired.listRoots();
const said = <T>(...parts: T[]) => ({
  messages: parts.map((content) => ({ role: "user" as const, content })),
});

/** Sampling, roots, and questions under a key that the runner dictates. */
const ASKING: Record<string, InputRequests> = {
  streaming_elicitation: { name: form("name") }, // the runner waits 600 ms, and a first workflow may take longer
  sampling: { sample },
  missing_capability: { sample },
  input_required_result_elicitation: { user_name: form("name") },
  input_required_result_sampling: { capital_question: sample },
  input_required_result_list_roots: { client_roots: roots },
  input_required_result_multiple_inputs: {
    user_name: form("name"),
    greeting: sample,
    client_roots: roots,
  },
  input_required_result_capabilities: { sample },
};

export function extend(server: McpServer, mesh: McpContext): void {
  addTools(server, mesh);
  addPrompts(server);
  server.registerResource("text", "test://static-text", about, ({ href: uri }) => ({
    contents: [{ uri, mimeType: "text/plain", text: "Static" }],
  }));
  server.registerResource("binary", "test://static-binary", about, ({ href: uri }) => ({
    contents: [{ uri, mimeType: image.mimeType, blob: image.data }],
  }));
  const template = new ResourceTemplate("test://template/{id}/data", { list: undefined });
  server.registerResource("data", template, about, ({ href: uri }, values) => ({
    contents: [{ uri, mimeType: "application/json", text: JSON.stringify(values) }],
  }));
}

function addTools(server: McpServer, mesh: McpContext): void {
  for (const [name, inputRequests] of Object.entries(ASKING)) {
    server.registerTool(`test_${name}`, about, ({ mcpReq: { inputResponses = {} } }) =>
      Object.keys(inputRequests).every((key) => key in inputResponses)
        ? { content: [text(JSON.stringify(inputResponses))] }
        : inputRequired({ inputRequests, requestState: "asked" }),
    );
  }
  for (const name of ["test_tool_with_logging", "test_logging_tool"]) {
    server.registerTool(name, about, async ({ mcpReq }) => {
      for (const line of ["started", "working", "done"]) await mcpReq.log("info", line);
      return { content: [text("logged")] };
    });
  }
  server.registerTool("test_trigger_prompt_change", about, async () => {
    await mesh.changed("prompts");
    return { content: [text("told")] };
  });
  server.registerTool("test_tool_with_task", about, async ({ mcpReq }) => {
    const answer = acceptedContent(mcpReq.inputResponses, "user_name");
    return answer
      ? mesh.task("test", "welcome", answer)
      : inputRequired({ inputRequests: { user_name: form("name") } });
  });
}

function addPrompts(server: McpServer): void {
  server.registerPrompt("test_simple_prompt", about, () => said(text("A prompt")));
  server.registerPrompt("test_prompt_with_image", about, () => said(image));
  server.registerPrompt(
    "test_prompt_with_arguments",
    {
      ...about,
      argsSchema: z.object({ arg1: completable(z.string(), () => ["tested"]), arg2: z.string() }),
    },
    ({ arg1, arg2 }) => said(text(`${arg1} and ${arg2}`)),
  );
  server.registerPrompt(
    "test_prompt_with_embedded_resource",
    { ...about, argsSchema: z.object({ resourceUri: z.string() }) },
    ({ resourceUri }) => said(embedded(resourceUri)),
  );
  server.registerPrompt(
    "test_input_required_result_prompt",
    { ...about, argsSchema: z.object({}) },
    (_, { mcpReq }: ServerContext) =>
      mcpReq.inputResponses
        ? said(text("With context"))
        : inputRequired({ inputRequests: { user_context: form("context") } }),
  );
}
