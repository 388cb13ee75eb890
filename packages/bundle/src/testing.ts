// Brokers, faults, scripted models and chats, and a stub of a model provider for your tests.
export {
  checkLinearizability,
  findBroker,
  ManualClock,
  pickPort,
  scriptedModel,
  seededRandom,
  spawnNode,
  startBroker,
  startCluster,
  startModelServer,
  startProxy,
} from "@plexus/testing";
// oxfmt-ignore
export type {
  Broker, BrokerBinary, BrokerConfig, BrokerOptions, BrokerSource, Clock, Cluster, ClusterOptions,
  Direction, Exit, FindBrokerOptions, Model, ModelServer, ModelServerOptions, NodeProcess,
  Operation, Proxy, ProxyOptions, SpawnNodeOptions, StubBehaviour, StubCall, StubFaults,
  StubLatency, StubReply, StubRequest, StubScript, StubToolCall, Verdict,
} from "@plexus/testing";
// oxfmt-ignore
export type {
  ScriptedModel, ScriptedModelOptions, ScriptedReply, ScriptedRequest, ScriptStep,
} from "@plexus/testing";
export { eventsHandled } from "./events-handled.ts";
export { testContext } from "@plexus/mesh/testing";
export type {
  TestContext,
  TestContextOptions,
  TestEntityContext,
  TestEntityOptions,
} from "@plexus/mesh/testing";
export { testChat } from "@plexus/assistant/testing";
// oxfmt-ignore
export type {
  EvalOptions, RecordedCall, RepeatOptions, RepeatResult, TestChat, TestChatOptions, TestTurn, ToolStub,
} from "@plexus/assistant/testing";
