import { MeshError, didYouMean, type Agent, type Capability } from "@plexus/core";

type Submittable = Capability & Required<Pick<Capability, "durable">>;

/** Returns a contract's durable capability. Throws `INVALID_CONTRACT` if the capability does not exist or is not durable. */
export function durableCapability(contract: Agent, name: string): Submittable {
  const { name: agent, capabilities } = contract;
  const capability = Object.hasOwn(capabilities, name) ? capabilities[name] : undefined;
  if (isSubmittable(capability)) return capability;
  const text = capability
    ? `${agent}.${name} cannot be submitted: declare it \`durable: true\` in the contract.`
    : `The contract of ${agent} has no capability ${name}.${didYouMean(name, Object.keys(capabilities))}`;
  throw new MeshError("INVALID_CONTRACT", text);
}

function isSubmittable(capability: Capability | undefined): capability is Submittable {
  return capability?.durable !== undefined;
}
