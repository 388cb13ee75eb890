// Tests start brokers and processes with the same code as `plexus dev`.
export { findBroker, pickPort, spawnNode, startBroker } from "@plexus/local";
export type {
  Broker,
  BrokerBinary,
  BrokerConfig,
  BrokerOptions,
  BrokerSource,
  Exit,
  FindBrokerOptions,
  NodeProcess,
  SpawnNodeOptions,
} from "@plexus/local";

export { startCluster } from "./cluster.ts";
export { checkLinearizability } from "./linearizability.ts";
export { ManualClock } from "./manual-clock.ts";
export { startModelServer } from "./model-server.ts";
export { startProxy } from "./proxy.ts";
export { scriptedModel } from "./scripted-model.ts";
export { seededRandom } from "./seeded-random.ts";
export type { Cluster, ClusterOptions } from "./cluster.ts";
export type { Model, Operation, Verdict } from "./linearizability.ts";
export type { Clock } from "./manual-clock.ts";
export type { ModelServer, ModelServerOptions, StubCall, StubScript } from "./model-server.ts";
export type {
  StubBehaviour,
  StubFaults,
  StubLatency,
  StubReply,
  StubToolCall,
} from "./model-behaviour.ts";
export type { StubRequest } from "./model-request.ts";
export type { Direction, Proxy, ProxyOptions } from "./proxy.ts";
export type {
  ScriptedModel,
  ScriptedModelOptions,
  ScriptedReply,
  ScriptedRequest,
  ScriptStep,
} from "./scripted-model.ts";
