import { brokerConfig, Folder } from "@plexus/ops";
import { DEFAULT_FOLDER, namedFolder } from "../auth/options.ts";
import { loadRoles } from "../auth/roles-file.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import type { Draft } from "./draft.ts";
import { deploymentOf } from "./names.ts";

/** The credentials that one Deployment mounts. */
export interface Login {
  readonly principal: string;
  readonly role: string;
  readonly secret: string;
}

/** The folder for accounts, on each broker's JetStream volume. */
const ACCOUNTS = "/data/accounts";

const OR_OPEN = "For a mesh without roles, pass --open.";

const login = (deployment: string, role: string): Login => ({
  principal: deployment,
  role,
  secret: `${deployment}-creds`,
});

/**
 * The logins of a secured mesh. The monitor and the console run only if the mesh file exports a role of their name.
 * @throws UsageError for any other workload without a role
 */
export async function loginsOf(
  { file, definition: { agents, gateway }, release, notes }: Draft,
  isAutoscaled: boolean,
): Promise<{ logins: Login[]; without: string[] }> {
  const logins = Object.entries(agents).map(([name, { role }]) => {
    if (!role) throw new UsageError(`A secured chart needs a role for agents.${name}. ${OR_OPEN}`);
    return login(deploymentOf(release, name), role.name);
  });
  if (gateway) {
    if (!gateway.role)
      throw new UsageError(`A secured chart needs a gatewayRole() for the gateway. ${OR_OPEN}`);
    logins.push(login(`${release}-gateway`, gateway.role.name));
  }

  // Ignore an agent's role that happens to have the name of a service.
  const taken = new Set(logins.map(({ role }) => role));
  const { roles } = await loadRoles(file);
  const without: string[] = [];
  for (const service of ["monitor", "console", ...(isAutoscaled ? ["autoscaler"] : [])]) {
    const missing = `the mesh file exports no role ${service} for it`;
    if (!taken.has(service) && roles.some(({ name }) => name === service))
      logins.push(login(`${release}-${service}`, service));
    else if (service === "autoscaler")
      throw new UsageError(`The autoscaler cannot log in: ${missing}. ${OR_OPEN}`);
    else {
      without.push(service);
      notes.push(`The ${service} is switched off: ${missing}.`);
    }
  }
  return { logins: [...logins, login(`${release}-provisioner`, "admin")], without };
}

/** The authority's folder. Never defaults to that of `plexus dev --secure`, whose keys are not for production. */
export function authorityFolder(dir: string | undefined): string {
  return namedFolder(dir === undefined ? {} : { dir }) ?? DEFAULT_FOLDER;
}

/** The authority's mesh name and its broker configuration, as in `broker.conf`, which holds no secret. @throws UsageError */
export function authorityOf(dir: string | undefined): { mesh: string; config: object } {
  const folder = new Folder(authorityFolder(dir));
  if (!folder.hasAuthority)
    throw new UsageError(
      `The brokers need the public keys of an authority, and ${folder.path} holds none. Run \`plexus auth init\`, or pass --dir or --brokers. ${OR_OPEN}`,
    );
  const { operator, trust } = folder.load();
  if (!operator)
    throw new UsageError(
      `${folder.path} is an authority for brokers that you manage. Name them with --brokers.`,
    );
  return { mesh: trust.directory.mesh, config: brokerConfig(operator, ACCOUNTS) };
}
