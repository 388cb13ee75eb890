import { McpServer } from "@modelcontextprotocol/server";
import { serveStdio } from "@modelcontextprotocol/server/stdio";

serveStdio(({ era }) => {
  const server = new McpServer({ name: "modern", version: "1.2.3" });
  server.registerTool("era", {}, () => ({ content: [{ type: "text", text: era }] }));
  return server;
});
