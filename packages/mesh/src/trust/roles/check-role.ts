import { demandRole, lineOf, raceSignal, MeshError, subjectMatches, type Role } from "@plexus/core";
import type { Mesh } from "../../mesh.ts";
import { sessionOf } from "../../session-of.ts";
import { inDomain } from "../../transport/permissions/permissions.ts";
import { exampleOf, isHarmless, trySubjects } from "../../transport/diagnosis/permission-probe.ts";
import { AllowedSubjects } from "./allowed-subjects.ts";
import { permissionsOf, type RoleScope } from "./permissions-of.ts";
import { permit, join } from "./rights.ts";

/** Options of {@link checkRole}. `principal` and `isolated` default to those of the connection. */
export interface CheckRoleOptions extends Partial<Pick<RoleScope, "principal" | "isolated">> {
  /** Other roles whose rights are also tested. */
  readonly others?: readonly Role[];
  readonly signal?: AbortSignal;
}

/** The result of testing one right against the broker. */
export interface RightCheck {
  /** The right as it is written in a role, such as `calls: [risk]`. */
  readonly right: string;
  /** True if the role has this right, or other rights that include it. */
  readonly expected: boolean;
  /** True if the broker allows all subjects of the right. */
  readonly allowed: boolean;
  /** Subjects that the broker refuses, as `publish plexus.rpc.risk.>`. */
  readonly refused: readonly string[];
  /** Subjects that the broker allows although the role does not. */
  readonly excess: readonly string[];
}

/** How a broker's permissions compare with a role. */
export interface RoleCheck {
  /** True if, among the tested subjects, the broker allows exactly what the role allows. */
  readonly ok: boolean;
  readonly checks: readonly RightCheck[];
}

const OPERATIONS = ["publish", "subscribe"] as const;

/**
 * Tries the rights of a role against the broker, and reports what the broker allows too little or too much. It sends only empty
 * messages, which nothing executes or stores, and does not try purging.
 * @param mesh connected with the credentials to check
 */
export async function checkRole(
  mesh: Mesh,
  role: Role,
  options: CheckRoleOptions = {},
): Promise<RoleCheck> {
  const { link, audit, isolated: usual } = sessionOf(mesh).requireOpen();
  const {
    others = [],
    principal = mesh.principal?.name ?? mesh.name,
    isolated = usual,
    signal,
  } = options;
  const { domain } = link;
  const own = permissionsOf(role, { mesh: mesh.mesh, principal, isolated, domain });
  for (const other of others) demandRole(other);
  const rules = new Map<string, (allow: AllowedSubjects) => void>();
  rules.set("join the mesh", (allow) => join(allow, principal));
  for (const grant of [role, ...others].flatMap(({ grants }) => grants)) {
    rules.set(lineOf(grant), (allow) => permit(allow, grant));
  }
  rules.set("create streams", (allow) => allow.request("STREAM.CREATE", "*"));
  rules.set("read the answers to others", (allow) => allow.subscribe(`_INBOX.${mesh.mesh}.*.>`));
  const rights = [...rules].map(([right, rule]) => {
    const allow = new AllowedSubjects(mesh.mesh, isolated, principal);
    rule(allow);
    const publish = [...allow.published].filter(isHarmless).map((one) => inDomain(one, domain));
    return { right, publish, subscribe: [...allow.subscribed] };
  });
  const trial = new Set(rights.flatMap((one) => [...one.publish, ...one.subscribe]).map(exampleOf));
  audit?.record({ action: "auth.check", target: role.name, details: { subjects: trial.size } });
  const trying = link.refusals.trying([...trial], () => trySubjects(link, mesh.mesh, rights));
  const denied = await raceSignal(trying, signal);
  if (!link.connected)
    throw new MeshError("NOT_CONNECTED", "There is no broker to try the role against.");
  const checks = rights.map((one): RightCheck => {
    const tried = OPERATIONS.flatMap((operation) =>
      one[operation].map((pattern) => ({
        text: `${operation} ${pattern}`,
        expected: own[operation].some((wide) => subjectMatches(wide, exampleOf(pattern))),
        allowed: !denied[operation].has(pattern),
      })),
    );
    return {
      right: one.right,
      expected: tried.every(({ expected }) => expected),
      allowed: tried.every(({ allowed }) => allowed),
      refused: tried.filter(({ allowed }) => !allowed).map(({ text }) => text),
      excess: tried.filter(({ allowed, expected }) => allowed && !expected).map(({ text }) => text),
    };
  });
  return {
    ok: checks.every((one) => one.allowed === one.expected && one.excess.length === 0),
    checks,
  };
}
