// `@plexus/core/pbft`: for the driver in mesh and for simulations; not public. Begin reading at pbft/replica.ts.
export { primaryOf, quorum, witnesses, type Group } from "./pbft/group.ts";
export { Invocation } from "./pbft/invocation.ts";
export type { Fact } from "./pbft/log.ts";
export { BATCH_BYTES, BATCH_REQUESTS } from "./pbft/messages.ts";
export type { Message, Reply, Signed } from "./pbft/messages.ts";
export type { Effects, Notary, Notice, Service } from "./pbft/ports.ts";
export { Replica } from "./pbft/replica.ts";
export { TIMEOUT_TICKS } from "./pbft/view-changes.ts";
