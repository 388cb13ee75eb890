import { topic, type RoleSpec } from "@plexus/core";
import { z } from "zod";

/** What gateways tell each other about sessions. */
export const SessionNews = topic("gateway-mcp-sessions", {
  description: "What an MCP client has sent to one gateway and another one waits for",
  schema: z.object({
    from: z.string(),
    session: z.string(),
    kind: z.enum(["changed", "ended", "listening", "canceled", "answered"]),
    id: z.union([z.string(), z.number()]).optional(),
    /** The client's answer, as JSON. */
    answer: z.string().optional(),
  }),
});

/** Changes of what `mcp.extend` adds. Those of the mesh reach each gateway by themselves. */
export const Changes = topic("gateway-mcp-changes", {
  description: "Changes of the prompts, resources and tools that a gateway adds to MCP",
  schema: z.union([z.enum(["tools", "prompts", "resources"]), z.object({ uri: z.string() })]),
});

export const SESSIONS = {
  bucket: "gateway-mcp",
  storage: "memory",
  maxBytes: 32 * 1024 * 1024,
} as const;

/** What MCP needs in a gateway's role. */
export const MCP_NEEDS: RoleSpec = {
  publishes: [SessionNews, Changes],
  subscribes: [SessionNews, Changes],
  writes: [SESSIONS],
};
