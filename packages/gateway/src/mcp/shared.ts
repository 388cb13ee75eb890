import { topic, type RoleSpec } from "@plexus/core";
import { z } from "zod";

/** The topic on which gateways exchange events of MCP sessions. */
export const SessionEvents = topic("gateway-mcp-sessions", {
  description: "What an MCP client has sent to one gateway and another one waits for",
  schema: z.object({
    from: z.string(),
    session: z.string(),
    kind: z.enum(["changed", "ended", "listening", "canceled", "answered"]),
    id: z.union([z.string(), z.number()]).optional(),
    /** The MCP client's response to a request from the server, as JSON, for the gateway that sent the request. */
    answer: z.string().optional(),
  }),
});

/** The topic for changes to the items that `mcp.extend` adds. Each gateway sees changes of the mesh by itself. */
export const Changes = topic("gateway-mcp-changes", {
  description: "Changes of the prompts, resources and tools that a gateway adds to MCP",
  schema: z.union([z.enum(["tools", "prompts", "resources"]), z.object({ uri: z.string() })]),
});

export const SESSIONS = {
  bucket: "gateway-mcp",
  storage: "memory",
  maxBytes: 32 * 1024 * 1024,
} as const;

/** The permissions that MCP needs in a gateway's role. */
export const MCP_NEEDS: RoleSpec = {
  publishes: [SessionEvents, Changes],
  subscribes: [SessionEvents, Changes],
  writes: [SESSIONS],
};
