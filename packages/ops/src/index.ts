export { Authority } from "./authority/authority.ts";
export { ANY_PRINCIPAL, brokerConfig, userPermissions } from "./authority/claims.ts";
export { FILES, Folder } from "./authority/folder.ts";
export { ephemeralCredentials, renewable } from "./authority/principals.ts";
export { nameOf, overlapping } from "./authority/rotation.ts";
export { OWN_PRINCIPAL, hasExpired, principalIn, roleIn, statusOf } from "./authority/state.ts";
export { Steward } from "./authority/steward.ts";
export { dryRun, startAutoscaler } from "./scaling/autoscaler.ts";
export { shortfall } from "./scaling/budget.ts";
export { describeDecision } from "./scaling/decision.ts";
export { agentsNamed } from "./scaling/names.ts";
export { DockerDriver } from "./scaling/drivers/docker.ts";
export { KubernetesDriver } from "./scaling/drivers/kubernetes.ts";
export { inSeconds } from "./scaling/need.ts";
export { REPLICA_ENV, agentsOf, planOf, policySchema } from "./scaling/policy.ts";
export { AUTOSCALER, Records, describePin } from "./scaling/records.ts";
export { simulate } from "./scaling/simulation.ts";
export type { AuthorityPolicy, InitOptions, IssueOptions } from "./authority/authority.ts";
export type { Key } from "./authority/rotation.ts";
export type { MaxFile, PrincipalEntry, State } from "./authority/state.ts";
export type { Pushed, StewardOptions } from "./authority/steward.ts";
export type { AutoscalerOptions, ScalingEvent } from "./scaling/autoscaler.ts";
export type { Driver, Replicas } from "./scaling/drivers/driver.ts";
export type { KubernetesOptions } from "./scaling/drivers/kubernetes.ts";
export type { Plan, Policy, ScalePolicy } from "./scaling/policy.ts";
export type { Scenario } from "./scaling/simulation.ts";

/** @deprecated Use `ephemeralCredentials`. */
export { ephemeralCredentials as passingCredentials } from "./authority/principals.ts";
/** @deprecated Use `describeDecision`. */
export { describeDecision as inWords } from "./scaling/decision.ts";
/** @deprecated Use `describePin`. */
export { describePin as pinInWords } from "./scaling/records.ts";
