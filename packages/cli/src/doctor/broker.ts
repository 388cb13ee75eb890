import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, createSubjects, isMeshError } from "@plexus/core";
import { probeBroker, shortStreams, type BrokerReport, type ShortStream } from "@plexus/mesh";
import { findBroker } from "@plexus/local";
import { okOrWarn, type BrokerChecks, type Check, type DoctorOptions } from "./check.ts";
import { jetstreamChecks } from "./jetstream.ts";
import { hostChecks } from "./hosts.ts";
import { acknowledgmentChecks, credentialChecks } from "./outdated-rights.ts";
import { inboxChecks, permissionChecks } from "./permissions.ts";
import { jetstreamSettings } from "./settings.ts";
import { storeChecks } from "./store.ts";
import { versionCheck } from "./version.ts";
import { rethrowInvalid } from "../terminal/exit-codes.ts";
import { isAboutCertificate } from "../terminal/failure.ts";
import { brokerAccess } from "../arguments/broker-access.ts";

const DEFAULT_TIMEOUT_MS = 2_000;
const ANSWERS_MS = 3_000;
const SLOW_ROUND_TRIP_MS = 10;
const SMALL_PAYLOAD = 1_048_576;
const FEW_SUBSCRIPTIONS = 20; // hosting one agent takes 16 subscriptions
const DAY_MS = 86_400_000;
const SOON_DAYS = 14;

/** Checks the version, limits, permissions and features of the broker at `--server`. */
export async function brokerChecks(options: DoctorOptions): Promise<BrokerChecks> {
  const { mesh = "plexus", identity, access } = brokerAccess(options, DEFAULT_TIMEOUT_MS);
  const { timeoutMs, inboxPrefix } = access;
  let report: BrokerReport;
  try {
    const probing = probeBroker({ ...access, mesh });
    report = await Promise.race([probing, silence(2 * timeoutMs + ANSWERS_MS)]);
  } catch (error) {
    if (!isMeshError(error) || error.code === "INVALID_INPUT" || error.code === "INVALID_CONTRACT")
      rethrowInvalid(error);
    return { reachable: false, checks: [unreachable(error), await embeddedCheck()] };
  }
  const short = await shortOf(report, mesh, access);
  // While a stream has no leader, lists are slow and cannot explain what the servers store.
  const lacksLeader = short?.some(({ leaderless }) => leaderless);
  const settings = await jetstreamSettings(report, options.monitor);
  return {
    reachable: true,
    checks: [
      {
        check: "broker",
        status: "ok",
        detail: `nats-server ${report.version} at ${report.address}`,
      },
      ...report.unreachable.map((why): Check => ({
        check: "another server",
        status: "warn",
        detail: why,
        remedy: "Processes connect to the other ones. Start it, or take it out of --server.",
      })),
      tlsCheck(report),
      userCheck(report),
      versionCheck(report.version),
      roundTripCheck(report.roundTripMs),
      payloadCheck(report.maxPayload),
      subscriptionCheck(report.maxSubscriptions),
      headersCheck(report),
      ...permissionChecks(report, identity?.role),
      ...acknowledgmentChecks(report, identity?.role),
      ...(await credentialChecks(report)),
      ...(identity ? [] : inboxChecks(inboxPrefix, mesh)),
      ...(await hostChecks(report, options, settings?.max_storage, identity?.role)),
      ...jetstreamChecks(report, mesh, settings, short),
      ...(lacksLeader ? [] : await storeChecks(report, mesh, access)),
    ],
  };
}

type Access = Omit<Parameters<typeof probeBroker>[0], "mesh">;

/** The streams that lack replicas. Undefined without a cluster, or if they cannot be listed. */
async function shortOf(
  report: BrokerReport,
  mesh: string,
  access: Access,
): Promise<readonly ShortStream[] | undefined> {
  if (report.cluster === undefined || "why" in report.jetstream) return undefined;
  const inboxPrefix = createSubjects(mesh, access.inboxPrefix).inbox("doctor");
  return shortStreams(mesh, { ...access, inboxPrefix }).catch(() => undefined);
}

/** Rejects after `ms`, as a timeout for a broker that accepts the connection and then stops responding. */
async function silence(ms: number): Promise<never> {
  await sleep(ms, undefined, { ref: false });
  throw new MeshError("TIMEOUT", `The broker has not answered everything within ${ms} ms.`);
}

function unreachable({ code, message, retryable }: MeshError): Check {
  const check = { check: "broker", status: "fail", detail: message } as const;
  if (code === "UNAUTHORIZED" && !isAboutCertificate(message)) {
    const remedy =
      "Log in with --creds, --nkey, or --user and --password, or the same in PLEXUS_… variables.";
    return { ...check, remedy };
  }
  if (code === "TIMEOUT") {
    const remedy = "Check the load of the broker and of this machine, or raise --timeout.";
    return { ...check, remedy };
  }
  if (!retryable) return check; // the message says what to change
  return {
    ...check,
    remedy: "`plexus dev <mesh-file>` brings a broker; or start one: nats-server -js",
  };
}

/** Which nats-server `dev`, `demo` and tests would start. */
async function embeddedCheck(): Promise<Check> {
  try {
    const { path, version, source } = await findBroker({ fetch: false });
    const detail = `nats-server ${version} from ${source}: ${path}`;
    return { check: "embedded broker", status: "ok", detail };
  } catch (error) {
    return { check: "embedded broker", status: "warn", detail: (error as Error).message };
  }
}

function headersCheck({ headers }: BrokerReport): Check {
  const check = "headers";
  if (headers) return { check, status: "ok", detail: "works" };
  const remedy = "Do not set headers: false in its configuration.";
  return { check, status: "fail", detail: "does not work", remedy };
}

function tlsCheck({ address, tls }: BrokerReport): Check {
  const check = "TLS";
  if (tls === undefined) {
    const { hostname } = new URL(`nats://${address}`);
    return /^(?:127\..*|localhost|\[::1\])$/.test(hostname)
      ? { check, status: "ok", detail: "none, on this machine" }
      : {
          check,
          status: "warn",
          detail: "none: passwords and messages can be read on the way",
          remedy: "Give nats-server a certificate (tls), and connect to tls://…",
        };
  }
  const until = Date.parse(tls.validTo);
  const detail = `${tls.protocol}, certificate valid until ${new Date(until).toISOString().slice(0, 10)}`;
  const remedy = "Renew the server's certificate.";
  return okOrWarn(check, until - Date.now() > SOON_DAYS * DAY_MS, detail, remedy);
}

function userCheck({ user }: BrokerReport): Check {
  const check = "user";
  if (user === undefined) {
    return {
      check,
      status: "unknown",
      detail: "the broker does not report the user's identity",
      remedy: "Allow the user to publish on $SYS.REQ.USER.INFO.",
    };
  }
  const detail = `${user.name === "" ? "no name" : user.name}, of account ${user.account}`;
  const { expiresInMs = Infinity } = user;
  if (expiresInMs === Infinity) return { check, status: "ok", detail };
  const until = `${detail}, until ${new Date(Date.now() + expiresInMs).toISOString()}`;
  const remedy = "Renew the credentials file in time: processes read it again when they reconnect.";
  return okOrWarn(check, expiresInMs > SOON_DAYS * DAY_MS, until, remedy);
}

function roundTripCheck(ms: number): Check {
  const detail = `${ms.toFixed(2)} ms to the broker and back`;
  const remedy = "Every call takes two such round trips. Run agents closer to the broker.";
  return okOrWarn("round trip", ms <= SLOW_ROUND_TRIP_MS, detail, remedy);
}

function payloadCheck(bytes: number): Check {
  const detail = `messages of up to ${bytes} bytes`;
  const remedy = "Larger events and records are refused with MESSAGE_TOO_LARGE: raise max_payload.";
  return okOrWarn("max_payload", bytes >= SMALL_PAYLOAD, detail, remedy);
}

function subscriptionCheck(most: number | undefined): Check {
  const check = "subscriptions";
  if (most === undefined) return { check, status: "ok", detail: "as many as a process needs" };
  return {
    check,
    status: most < FEW_SUBSCRIPTIONS ? "fail" : "warn",
    detail: `about ${most} per connection; a process that hosts an agent needs about 20, 6 more for each durable capability, 2 for each tenant and priority in use there, and up to 3 for each partition of an entity or workflow`,
    remedy: "Raise max_subscriptions of the server, or subs of the account and the user.",
  };
}
