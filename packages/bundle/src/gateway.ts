// HTTP, MCP and A2A, into a mesh and out of it, and handlers in other languages.
export {
  a2aAgent,
  consoleRole,
  createApiKey,
  forward,
  gatewayRole,
  importedAgent,
  serveMcp,
  serviceContracts,
  startGateway,
} from "@plexus/gateway";
export type {
  ConsoleRoleOptions,
  ForwardOptions,
  Gateway,
  GatewayOptions,
  McpChange,
  McpContext,
  McpPipes,
  McpRegistry,
  ServiceContracts,
} from "@plexus/gateway";
